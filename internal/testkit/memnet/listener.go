package memnet

import (
	"net"
	"sync"
)

// listener is the net.Listener that Network.Listen returns.
type listener struct {
	// Fixed after construction.
	net  *Network
	host *host

	// Guarded by net.mu.
	cond    sync.Cond // signals changes of closed, backlog and host.frozen
	backlog []*Conn   // connected but not accepted; at most maxBacklog
	closed  bool
}

func newListener(n *Network, h *host) *listener {
	l := &listener{net: n, host: h}
	l.cond.L = &n.mu
	return l
}

// Accept waits for a connection. After Close it returns net.ErrClosed.
func (l *listener) Accept() (net.Conn, error) {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	for !l.closed && (l.host.frozen || len(l.backlog) == 0) {
		l.cond.Wait()
	}
	if l.closed {
		return nil, l.opError("accept")
	}
	c := l.backlog[0]
	l.backlog = l.backlog[1:]
	l.net.changed.Broadcast()
	return c, nil
}

// Close frees the address. Accepted connections stay open. Connections in the backlog are reset.
func (l *listener) Close() error {
	l.net.mu.Lock()
	defer l.net.mu.Unlock()
	if l.closed {
		return l.opError("close")
	}
	for _, c := range l.backlog {
		c.linger = false
		c.close()
	}
	l.stop()
	return nil
}

// stop closes the listener without resetting the connections in the backlog.
func (l *listener) stop() {
	l.closed, l.backlog = true, nil
	l.host.listener = nil
	l.cond.Broadcast()
	l.net.changed.Broadcast()
}

// Addr returns the listener's address.
func (l *listener) Addr() net.Addr { return addr{l.net, l.host.address} }

// opError returns net.ErrClosed, wrapped like package net.
func (l *listener) opError(op string) error {
	return &net.OpError{Op: op, Net: "tcp", Addr: l.Addr(), Err: net.ErrClosed}
}
