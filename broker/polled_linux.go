package broker

import (
	"net"
	"runtime"
	"sync"
	"syscall"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/netpoll"
)

// This file connects clients with the poller, which waits for data on all sockets and runs
// the clients on a few goroutines. See poller. Clients without a socket do not use it.

// pollers are the fields of a Broker that only Linux needs.
type pollers struct {
	pollerMu sync.Mutex
	// Guarded by pollerMu.
	poller        *netpoll.Poller // nil until the first client with a socket connects
	pollerStopped bool            // sharedPoller must not start a poller any more

	// acceptor is set by Start. It is nil if Broker.accept accepts the connections.
	acceptor *acceptor
}

// sharedPoller returns the poller that all sockets share, and starts it if necessary. It
// returns nil if that fails.
func (b *Broker) sharedPoller() *netpoll.Poller {
	b.pollerMu.Lock()
	defer b.pollerMu.Unlock()
	if b.poller == nil && !b.pollerStopped {
		var err error
		if b.poller, err = netpoll.New(min(runtime.GOMAXPROCS(0), runtime.NumCPU()), b.wg.Go); err != nil {
			b.log.Warn("no poller: a goroutine reads from the client", "error", err)
		}
	}
	return b.poller
}

// polled are the fields of a client for the poller.
type polled struct {
	socket *socket // nil for a client with a plainTransport
	task   netpoll.Task
}

// tryPoll makes the client use a duplicate of conn's socket, and closes conn. So the poller
// watches the socket in place of the Go runtime. tryPoll returns false if conn is not a socket,
// or if there is no poller or no free descriptor.
func (c *client) tryPoll(conn net.Conn) bool {
	frames, _ := conn.(framed) // a WebSocket connection
	if frames != nil && frames.Socket() != nil {
		conn = frames.Socket()
	}
	switch conn.(type) {
	case *net.TCPConn, *net.UnixConn:
	default:
		return false // another type may have a socket, but change its data, as TLS does
	}
	p := c.broker.sharedPoller()
	if p == nil {
		return false
	}
	fd, ok := netpoll.Detach(conn)
	if !ok {
		return false
	}
	_, unix := conn.(*net.UnixConn)
	c.useSocket(p, fd, unix)
	if frames != nil {
		c.socket.useFrames(frames)
	}
	return true
}

// useSocket makes fd the client's connection. unix is set for a Unix socket.
func (c *client) useSocket(p *netpoll.Poller, fd int, unix bool) {
	s := &socket{unix: unix, client: c}
	s.Init(p, fd, &c.task, s)
	if c.mayUseTLS(c.broker.settings.Load()) {
		s.tls = newPolledTLS(s)
	}
	c.socket, c.conn = s, s
}

// socketTLS returns the TLS part of the client's socket, nil if it has none.
func (c *client) socketTLS() securable {
	if c.socket == nil || c.socket.tls == nil {
		return nil
	}
	return c.socket.tls
}

// startPolledTLS starts the negotiation that decides whether the client uses TLS. It returns
// false if the client has no socket, or cannot use TLS.
func (c *client) startPolledTLS() bool {
	s := c.socket
	if s == nil || s.tls == nil {
		return false
	}
	s.tls.start()
	return true
}

// isPolled reports whether the poller's workers read from the client. Otherwise a goroutine
// of its own reads.
func (c *client) isPolled() bool { return c.socket != nil }

// WakeUp gives a polled client a worker turn, to check deadlines or the result of its
// login.
func (c *client) WakeUp() {
	if s := c.socket; s != nil {
		s.Post(syscall.EPOLLIN)
	}
}

// startPolling makes the poller watch the client's socket, and allows its worker turns.
func (c *client) startPolling() {
	s := c.socket
	if s == nil {
		return
	}
	s.readEnded = c.rejected       // the broker handles no input of a rejected client
	err := s.Watch(c.Out.IsParked) // the outbox is parked if INFO is not completely written
	if err != nil {
		c.broker.log.Warn("cannot poll the client's socket", "client", c.ID, "error", err)
		c.close(closing.ReadError)
	}
	s.Start()
}

// RunBlocking calls f, which may wait. It is called by the client's read loop. If the read loop runs
// on a worker of the poller, another worker takes the worker's place until f returns.
func (c *client) RunBlocking(f func()) {
	if s := c.socket; s != nil && !s.readEnded {
		s.Poller().RunBlocking(f)
		return
	}
	f()
}

// KeepPolling must be called in a client's worker turn before work that takes long, see
// poller.KeepPolling.
func (c *client) KeepPolling() {
	if s := c.socket; s != nil && !s.readEnded {
		s.Poller().KeepPolling()
	}
}

// BeginLargeBatch must be called in a client's worker turn before much input is delivered, see poller.BeginLargeBatch.
func (c *client) BeginLargeBatch() {
	if s := c.socket; s != nil && !s.readEnded {
		s.Poller().BeginLargeBatch()
	}
}

// stopPolling ends the poller's workers. There must be no clients left.
func (b *Broker) stopPolling() {
	b.pollerMu.Lock()
	defer b.pollerMu.Unlock()
	b.pollerStopped = true
	if b.poller != nil {
		b.poller.Stop()
	}
}

// closePoller closes the poller when its workers have ended.
func (b *Broker) closePoller() {
	if b.poller != nil {
		b.poller.Close()
	}
}
