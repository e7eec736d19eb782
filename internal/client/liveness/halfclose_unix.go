//go:build unix

package liveness

import (
	"net"
	"os"
	"syscall"
)

// duplicate returns a second descriptor for the socket below nc. net.FileConn would make the socket blocking for a
// moment, while a reader uses it.
func duplicate(nc net.Conn) (socket *os.File, err error) {
	err = control(nc, func(fd int) error {
		syscall.ForkLock.RLock()
		defer syscall.ForkLock.RUnlock()
		second, err := syscall.Dup(fd)
		if err == nil {
			syscall.CloseOnExec(second)
			socket = os.NewFile(uintptr(second), "half-closed socket")
		}
		return err
	})
	return socket, err
}

// closeWrite sends a FIN after the queued data. It fails only if the connection has ended.
func closeWrite(socket *os.File) {
	if raw, err := socket.SyscallConn(); err == nil {
		_ = raw.Control(func(fd uintptr) { _ = syscall.Shutdown(int(fd), syscall.SHUT_WR) })
	}
}
