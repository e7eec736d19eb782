//go:build !linux

package endings

// Play does nothing: the programs run only on Linux.
func Play() {}
