package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sys/unix"
)

const (
	// canFilter is true if the kernel can drop packets for a socket.
	canFilter = true
	// backlog is the length of the accept queue: the default of package net on most systems.
	backlog = 4096
	// bindTries is the maximum number of ports that listenTCP tries.
	bindTries = 16
)

var errRefused = syscall.ECONNREFUSED

// tcpListener is a listening socket that can refuse connections. While it refuses them, it does not
// listen, but keeps its port.
type tcpListener struct {
	l   *net.TCPListener
	raw syscall.RawConn

	mu       sync.Mutex
	cond     sync.Cond // refusing or closed changed
	refusing bool      // not listening
	dropping bool      // the kernel drops the packets of new connections
	closed   bool
}

// listenTCP listens on a port of 127.0.0.1. Port 0 is any free one.
func listenTCP(port uint16) (*tcpListener, error) {
	if port != 0 {
		return listenAt(loopback(port))
	}
	var err error
	for range bindTries {
		// Find a free port, then listen on it by its number. If the kernel chooses the port of a
		// socket, it frees the port when the socket stops listening, and refuse would lose it.
		var free, t *tcpListener
		if free, err = listenAt(loopback(0)); err != nil {
			return nil, err
		}
		_ = free.close()
		if t, err = listenAt(free.addr().String()); err == nil {
			return t, nil
		}
	}
	return nil, err
}

func listenAt(address string) (*tcpListener, error) {
	// Keep-alive is off: the NATS protocol has PINGs, so it would only add packets. MPTCP is off,
	// because packet filters do not work on its sockets.
	lc := net.ListenConfig{KeepAlive: -1}
	lc.SetMultipathTCP(false)
	l, err := lc.Listen(context.Background(), "tcp4", address)
	if err != nil {
		return nil, err
	}
	t := &tcpListener{l: l.(*net.TCPListener)}
	t.cond.L = &t.mu
	if t.raw, err = t.l.SyscallConn(); err != nil {
		return nil, errors.Join(err, l.Close())
	}
	return t, nil
}

func (t *tcpListener) addr() net.Addr { return t.l.Addr() }

// accept waits for a connection. If the listener refuses connections, accept waits until that has ended.
// It returns an error only after close.
func (t *tcpListener) accept() (net.Conn, error) {
	for {
		conn, err := t.l.Accept()
		if err == nil {
			return conn, nil
		}
		t.mu.Lock()
		transient := !t.refusing && !t.closed // for example, there was no free file descriptor
		for t.refusing && !t.closed {
			t.cond.Wait()
		}
		closed := t.closed
		t.mu.Unlock()
		if closed {
			return nil, err
		}
		if transient {
			time.Sleep(acceptPause)
		}
	}
}

// refuse starts or stops refusing connections.
func (t *tcpListener) refuse(on bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.refusing == on || t.closed {
		return nil
	}
	var err error
	control := t.raw.Control(func(fd uintptr) {
		if on {
			err = unix.Shutdown(int(fd), unix.SHUT_RD)
		} else {
			err = unix.Listen(int(fd), backlog)
		}
	})
	if err = errors.Join(err, control); err == nil {
		t.refusing = on
		t.cond.Broadcast()
	}
	return err
}

// drop starts or stops dropping the packets of new connections.
func (t *tcpListener) drop(on bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.dropping == on || t.closed {
		return nil
	}
	err := filter(t.raw, on)
	if err == nil {
		t.dropping = on
	}
	return err
}

func (t *tcpListener) close() error {
	t.mu.Lock()
	t.closed = true
	t.cond.Broadcast()
	t.mu.Unlock()
	return t.l.Close()
}

// peerClosed reports whether the client has closed the connection, even if its FIN was not read yet.
func peerClosed(conn *net.TCPConn) (gone bool) {
	raw, err := conn.SyscallConn()
	if err != nil {
		return false
	}
	_ = raw.Control(func(fd uintptr) { // fails if we have closed the connection
		info, err := unix.GetsockoptTCPInfo(int(fd), unix.IPPROTO_TCP, unix.TCP_INFO)
		gone = err == nil && info.State != unix.BPF_TCP_ESTABLISHED && info.State != 0 // gVisor may return zeros
	})
	return gone
}

// dropConn starts or stops dropping the packets that arrive for a connection.
func dropConn(conn net.Conn, on bool) error {
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	return filter(raw, on)
}

// CheckDropPackets returns nil if Config.DropPackets works in this process. If not, it returns the
// reason: some kernels require a privilege for it.
func CheckDropPackets() error {
	lc := net.ListenConfig{}
	lc.SetMultipathTCP(false) // packet filters do not work on MPTCP sockets
	l, err := lc.Listen(context.Background(), "tcp4", "127.0.0.1:0")
	if err != nil {
		return err
	}
	defer l.Close()
	raw, err := l.(*net.TCPListener).SyscallConn()
	if err != nil {
		return err
	}
	if err := filter(raw, true); err != nil {
		return fmt.Errorf("cannot drop packets; this kernel may allow it only to root: %w", err)
	}
	return nil
}

// filter starts or stops a packet filter on a socket. The kernel then drops all packets that arrive for
// the socket before TCP processes them, so they are not acknowledged. See SO_ATTACH_FILTER in socket(7).
func filter(raw syscall.RawConn, on bool) error {
	var err error
	control := raw.Control(func(fd uintptr) {
		if !on {
			err = unix.SetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_DETACH_FILTER, 0)
			return
		}
		nothing := unix.SockFilter{Code: unix.BPF_RET | unix.BPF_K, K: 0} // accept 0 bytes of each packet
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &nothing})
	})
	return errors.Join(err, control)
}
