package vfs

import "syscall"

func spaceOf(dir string) Space {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return Space{}
	}
	block := int64(s.Frsize) // unit of the counts; Bsize can be larger, for example on NFS
	if block == 0 {
		block = int64(s.Bsize)
	}
	// Blocks reserved for root count neither as free nor as part of the size, as in df's
	// percentage.
	return Space{Free: int64(s.Bavail) * block, Size: int64(s.Blocks-s.Bfree+s.Bavail) * block}
}
