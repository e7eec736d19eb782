package bench

import (
	"fmt"

	"golang.org/x/sys/unix"
)

// DiskFileSystem returns the name of the file system that a directory is on. If that is in memory, it returns an error:
// fsync costs nothing there, so the results would not be those of a disk.
func DiskFileSystem(dir string) (name string, err error) {
	var s unix.Statfs_t
	if err := unix.Statfs(dir, &s); err != nil {
		return "", fmt.Errorf("bench: %s: %w", dir, err)
	}
	switch kind := int64(s.Type); kind {
	case unix.TMPFS_MAGIC, unix.RAMFS_MAGIC:
		return "", fmt.Errorf("bench: %s is in memory, where fsync costs nothing: choose a directory on a disk", dir)
	case unix.EXT4_SUPER_MAGIC:
		return "ext4", nil
	case unix.XFS_SUPER_MAGIC:
		return "xfs", nil
	case unix.BTRFS_SUPER_MAGIC:
		return "btrfs", nil
	case unix.OVERLAYFS_SUPER_MAGIC:
		return "overlayfs", nil
	default:
		return fmt.Sprintf("file system %#x", kind), nil
	}
}
