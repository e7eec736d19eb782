//go:build unix

package bench

import (
	"math"
	"syscall"
)

// descriptors returns the maximum number of open files of this process and its children. The Go runtime has raised the
// soft limit to the hard limit.
func descriptors() int {
	var limit syscall.Rlimit
	if err := syscall.Getrlimit(syscall.RLIMIT_NOFILE, &limit); err != nil {
		return 0
	}
	return int(min(uint64(limit.Cur), math.MaxInt32))
}
