//go:build slow && unix

package fault

import "syscall"

// readNow reads from fd without blocking.
func readNow(fd uintptr, buf []byte) (int, error) { return syscall.Read(int(fd), buf) }
