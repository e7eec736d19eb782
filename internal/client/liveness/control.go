package liveness

import (
	"errors"
	"net"
	"syscall"
)

// control calls f with the file descriptor of nc, and returns f's error. It returns an error if nc has no descriptor.
func control(nc net.Conn, f func(fd int) error) error {
	sc, ok := Below(nc).(syscall.Conn)
	if !ok {
		return errors.ErrUnsupported
	}
	raw, err := sc.SyscallConn()
	if err != nil {
		return err
	}
	var fErr error
	if err := raw.Control(func(fd uintptr) { fErr = f(int(fd)) }); err != nil {
		return err
	}
	return fErr
}

// IsKernelSocket reports whether nc has a descriptor. Other connections are in memory, or a dialer hides their socket.
func IsKernelSocket(nc net.Conn) bool {
	_, ok := Below(nc).(syscall.Conn)
	return ok
}
