package jetstream

import (
	"os"
	"path/filepath"
	"strings"
)

// isTemporaryDirKept reports whether the operator keeps the streams in [TemporaryDir], with a volume or a link. A file
// system in memory keeps nothing.
func isTemporaryDirKept() bool {
	tmp, err := filepath.EvalSymlinks(os.TempDir()) // the system lists mount points without links
	if err != nil {
		return false
	}
	dir := filepath.Join(tmp, filepath.Base(TemporaryDir()))
	store := filepath.Join(dir, storeDirName)
	mounts := mountPoints()
	isOnDisk := func(point string) bool {
		return mounts[point] != "" && mounts[point] != "tmpfs" && mounts[point] != "ramfs"
	}
	if isOnDisk(dir) || isOnDisk(store) || isOperatorsLink(dir) || isOperatorsLink(store) {
		return true
	}
	// A volume at /tmp looks like a partition that a reboot empties. So a store stays there, but no new one begins there.
	return isOnDisk(tmp) && isOwnDir(store)
}

// isOperatorsLink reports whether path is a link of this process's user or of root. Another user's link does not count,
// because any user can create one in /tmp. Nor does the link that moveStore leaves.
func isOperatorsLink(path string) bool {
	target, err := os.Readlink(path)
	if err != nil || isMovedStore(target) {
		return false
	}
	info, err := os.Lstat(path)
	return err == nil && isOwnOrRoots(info)
}

// mountPoints returns the type of the file system at each mount point. It finds them only on Linux.
func mountPoints() map[string]string {
	list, _ := os.ReadFile("/proc/self/mounts")
	types := make(map[string]string)
	for line := range strings.Lines(string(list)) {
		if fields := strings.Fields(line); len(fields) > 2 { // the device, the mount point, the type, and more
			types[strings.ReplaceAll(fields[1], `\040`, " ")] = fields[2]
		}
	}
	return types
}
