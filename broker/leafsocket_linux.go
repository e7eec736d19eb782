package broker

import (
	"net"
	"syscall"
	"unsafe"
)

// limitUnsent limits the output that waits in the kernel, see maxNotSent.
func limitUnsent(conn *net.TCPConn) {
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = setNotSentLowat(int(fd)) }) // without it, PINGs only wait longer
	}
}

// unacknowledged returns the number of written bytes that the peer's TCP has not acknowledged (SIOCOUTQ in
// tcp(7)). It returns 0 if the kernel does not report it.
func unacknowledged(conn *net.TCPConn) int64 {
	var n int32
	if raw, err := conn.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) {
			_, _, _ = syscall.Syscall(syscall.SYS_IOCTL, fd, syscall.TIOCOUTQ, uintptr(unsafe.Pointer(&n)))
		})
	}
	return int64(n)
}
