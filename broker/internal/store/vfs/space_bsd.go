//go:build darwin || freebsd

package vfs

import "syscall"

func spaceOf(dir string) Space {
	var s syscall.Statfs_t
	if syscall.Statfs(dir, &s) != nil {
		return Space{}
	}
	free := max(int64(s.Bavail), 0) // negative if root has used its reserve
	return Space{Free: free * int64(s.Bsize), Size: (int64(s.Blocks) - int64(s.Bfree) + free) * int64(s.Bsize)}
}
