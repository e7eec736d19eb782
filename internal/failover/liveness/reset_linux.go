package liveness

import (
	"cmp"
	"context"
	"errors"
	"net"
	"syscall"

	"golang.org/x/sys/unix"
)

// dialFromSharedPort dials from a port that connections to other peers use, too. Linux shares the ports that it chooses, but
// refuses to bind a socket to one. So the socket lets Linux choose from a range of one port. That needs Linux 6.3.
func dialFromSharedPort(ctx context.Context, local, remote net.Addr) (net.Conn, error) {
	old, isTCP := local.(*net.TCPAddr)
	if !isTCP {
		return nil, errors.ErrUnsupported
	}
	dialer := net.Dialer{
		LocalAddr: &net.TCPAddr{IP: old.IP, Zone: old.Zone},
		Control:   func(_, _ string, raw syscall.RawConn) error { return limitToPort(raw, old.Port) },
	}
	return dialer.DialContext(ctx, "tcp", remote.String())
}

func limitToPort(raw syscall.RawConn, port int) error {
	portRange := port<<16 | port // the last port and the first
	var lateErr, rangeErr error
	controlErr := raw.Control(func(fd uintptr) {
		lateErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_BIND_ADDRESS_NO_PORT, 1) // connect chooses the port
		rangeErr = unix.SetsockoptInt(int(fd), unix.IPPROTO_IP, unix.IP_LOCAL_PORT_RANGE, portRange)
	})
	return cmp.Or(controlErr, lateErr, rangeErr)
}
