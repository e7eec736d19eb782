package errno

// IsDiskFull reports whether a file system, or the user's quota on it, has no more space.
func IsDiskFull(err error) bool { return isOneOf(err, diskFull...) }
