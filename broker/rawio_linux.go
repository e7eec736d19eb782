//go:build !race

package broker

import (
	"syscall"
	"unsafe"
)

// readSocket and writeSocket are syscall.Read and syscall.Write for sockets that never block. They do not inform the
// Go scheduler, which assumes that a system call blocks when it lasts 20 µs. A large copy would then wake another thread.

func readSocket(fd int, p []byte) (int, error)  { return rawTransfer(syscall.SYS_READ, fd, p) }
func writeSocket(fd int, p []byte) (int, error) { return rawTransfer(syscall.SYS_WRITE, fd, p) }

func rawTransfer(call uintptr, fd int, p []byte) (int, error) {
	n, _, errno := syscall.RawSyscall(call, uintptr(fd), uintptr(unsafe.Pointer(unsafe.SliceData(p))), uintptr(len(p)))
	if errno != 0 {
		return 0, errno
	}
	return int(n), nil
}
