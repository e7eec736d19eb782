package wake

import (
	"errors"
	"fmt"
	"net"
	"net/netip"

	"golang.org/x/sys/unix"

	"vigil/internal/failover/wake/pairs"
)

// linuxHost uses sockets directly, because package net cannot bind now and connect later.
type linuxHost struct {
	openFiles uint64 // the limit
	// addresses has those of all interfaces. Bind does not check them if ip_nonlocal_bind is set,
	// and another host may have taken an address over.
	addresses map[netip.Addr]bool
}

func newHost() (host, error) {
	var limit unix.Rlimit
	if err := unix.Getrlimit(unix.RLIMIT_NOFILE, &limit); err != nil {
		return nil, fmt.Errorf("read the limit of open files: %w", err)
	}
	all, err := net.InterfaceAddrs()
	if err != nil {
		return nil, fmt.Errorf("list the addresses of this host: %w", err)
	}
	h := linuxHost{openFiles: limit.Cur, addresses: make(map[netip.Addr]bool)}
	for _, a := range all {
		if prefix, err := netip.ParsePrefix(a.String()); err == nil {
			h.addresses[prefix.Addr()] = true
		}
	}
	return h, nil
}

// maxSockets leaves half of the descriptors to the clients that reconnect.
func (h linuxHost) maxSockets() int { return int(min(h.openFiles/2, maxPairs)) }

func (h linuxHost) bind(p pairs.Pair) (socket, error) {
	if !h.addresses[p.Local.Addr()] {
		return 0, errors.New("this host does not have the address")
	}
	family := unix.AF_INET6
	if p.Local.Addr().Is4() {
		family = unix.AF_INET
	}
	fd, err := unix.Socket(family, unix.SOCK_STREAM|unix.SOCK_NONBLOCK|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		return 0, err
	}
	if err := bindShared(fd, p.Local); err != nil {
		h.close(socket(fd))
		return 0, err
	}
	return socket(fd), nil
}

// bindShared binds fd so that the broker can still listen.
//
// While the port has a socket of an earlier broker, even in TIME_WAIT, Linux compares each bind
// with all sockets of the port. That takes seconds for thousands of clients. It skips the
// comparison if this bind and the previous one have SO_REUSEPORT and the same address. The
// broker's listener must not get that option: a second broker could then listen, too.
func bindShared(fd int, local netip.AddrPort) error {
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEADDR, 1); err != nil {
		return err
	}
	noLinger := unix.Linger{Onoff: 1} // a closed socket must not keep the pair from its client
	if err := unix.SetsockoptLinger(fd, unix.SOL_SOCKET, unix.SO_LINGER, &noLinger); err != nil {
		return err
	}
	if err := unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 1); err != nil {
		return err
	}
	if err := unix.Bind(fd, sockaddr(local)); err != nil {
		return err
	}
	return unix.SetsockoptInt(fd, unix.SOL_SOCKET, unix.SO_REUSEPORT, 0)
}

func (linuxHost) connect(s socket, p pairs.Pair) error {
	err := unix.Connect(int(s), sockaddr(p.Remote))
	if err == unix.ECONNABORTED { // this call has only cleared the previous, failed attempt
		err = unix.Connect(int(s), sockaddr(p.Remote))
	}
	switch err {
	case unix.EINPROGRESS:
		return nil
	case unix.EADDRNOTAVAIL:
		return errStillConnected
	}
	return err
}

func (linuxHost) finished(sockets []socket) map[socket]error {
	fds := make([]unix.PollFd, len(sockets))
	for i, s := range sockets {
		fds[i] = unix.PollFd{Fd: int32(s), Events: unix.POLLOUT}
	}
	_, _ = unix.Poll(fds, 0) // after an interruption, the next step finds them
	results := make(map[socket]error)
	for i, s := range sockets {
		if fds[i].Revents != 0 {
			results[s] = connectError(s)
		}
	}
	return results
}

// connectError returns nil for a refusal, which is the usual answer: the client's kernel has ended
// the old connection, and refuses the next SYN.
func connectError(s socket) error {
	code, err := unix.GetsockoptInt(int(s), unix.SOL_SOCKET, unix.SO_ERROR)
	switch errno := unix.Errno(code); errno {
	case 0, unix.ECONNREFUSED, unix.ECONNRESET:
		return err
	default:
		return errno
	}
}

func (linuxHost) close(s socket) { _ = unix.Close(int(s)) }

func sockaddr(a netip.AddrPort) unix.Sockaddr {
	if a.Addr().Is4() {
		return &unix.SockaddrInet4{Addr: a.Addr().As4(), Port: int(a.Port())}
	}
	return &unix.SockaddrInet6{Addr: a.Addr().As16(), Port: int(a.Port())}
}
