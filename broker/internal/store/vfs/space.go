package vfs

// Space is the space on a disk, in bytes.
type Space struct {
	// Free is the space that new data can use.
	Free int64
	// Size is the total space for files, used or free. It is 0 if the system does not report it.
	Size int64
}

// SpaceOf returns the space on the disk that contains a directory. It returns the zero Space if the
// system does not report it.
func SpaceOf(dir string) Space { return spaceOf(dir) }
