//go:build !linux

package faultproxy

import (
	"context"
	"net"
	"sync"
	"syscall"
	"time"
)

// canFilter is true if the kernel can drop packets for a socket.
const canFilter = false

var errRefused = syscall.ECONNREFUSED

// tcpListener is a listening socket that can refuse connections. While it refuses them, the socket is
// closed, so another program may take its port.
type tcpListener struct {
	address net.Addr

	mu     sync.Mutex
	cond   sync.Cond    // l or closed changed
	l      net.Listener // nil while refusing
	closed bool
}

// listenTCP listens on a port of 127.0.0.1. Port 0 is any free one.
func listenTCP(port uint16) (*tcpListener, error) {
	t := &tcpListener{}
	t.cond.L = &t.mu
	l, err := listen(loopback(port))
	if err != nil {
		return nil, err
	}
	t.l, t.address = l, l.Addr()
	return t, nil
}

// listen listens without keep-alive, because the protocol has PINGs.
func listen(address string) (net.Listener, error) {
	lc := net.ListenConfig{KeepAlive: -1}
	return lc.Listen(context.Background(), "tcp4", address)
}

func (t *tcpListener) addr() net.Addr { return t.address }

// accept waits for a connection. If the listener refuses connections, accept waits until that has ended.
// It returns an error only after close.
func (t *tcpListener) accept() (net.Conn, error) {
	for {
		t.mu.Lock()
		for t.l == nil && !t.closed {
			t.cond.Wait()
		}
		l, closed := t.l, t.closed
		t.mu.Unlock()
		if closed {
			return nil, net.ErrClosed
		}
		conn, err := l.Accept()
		if err == nil {
			return conn, nil
		}
		t.mu.Lock()
		transient := t.l == l && !t.closed // for example, there was no free file descriptor
		t.mu.Unlock()
		if transient {
			time.Sleep(acceptPause)
		}
	}
}

// refuse starts or stops refusing connections.
func (t *tcpListener) refuse(on bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.closed || on == (t.l == nil) {
		return nil
	}
	if on {
		l := t.l
		t.l = nil
		return l.Close()
	}
	l, err := listen(t.address.String())
	if err == nil {
		t.l = l
		t.cond.Broadcast()
	}
	return err
}

// drop does nothing: packet filters are supported only on Linux.
func (t *tcpListener) drop(on bool) error { return nil }

func (t *tcpListener) close() error {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.closed = true
	t.cond.Broadcast()
	if t.l == nil {
		return nil
	}
	return t.l.Close()
}

// peerClosed always returns false: on this system, only a read can find a FIN.
func peerClosed(*net.TCPConn) bool { return false }

// CheckDropPackets returns an error, because Config.DropPackets is supported only on Linux.
func CheckDropPackets() error { return ErrNoPacketFilter }

// dropConn does nothing: packet filters are supported only on Linux.
func dropConn(net.Conn, bool) error { return nil }
