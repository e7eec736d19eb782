package broker

import (
	"errors"
	"net"
	"time"

	"vigil/broker/internal/closing"
)

// This file accepts connections that the poller does not accept, and starts their clients.

// If accept fails, the process may have no free file descriptors, and the next attempt would fail
// at once, too. So the broker waits before it tries again: for acceptRetryFirst, and twice as long
// after each further failure, up to acceptRetryLast.
const (
	acceptRetryFirst = 5 * time.Millisecond
	acceptRetryLast  = time.Second
)

// accept accepts connections on a listener that the poller does not watch, and passes them to start.
// It returns when the listener is closed. Shutdown waits for it.
func (b *Broker) accept(l net.Listener, start func(net.Conn)) {
	retry := acceptRetryFirst
	for {
		conn, err := l.Accept()
		if err == nil {
			retry = acceptRetryFirst
			start(conn)
			continue
		}
		if errors.Is(err, net.ErrClosed) || !b.clients.isOpen() {
			return
		}
		b.log.Warn("accept failed", "error", err, "retry", retry)
		select {
		case <-time.After(retry):
		case <-b.lifetime.Done():
			return
		}
		retry = min(2*retry, acceptRetryLast)
	}
}

func (b *Broker) startClient(conn net.Conn) {
	b.startOrReject(newClient(b, b.clients.newID(), conn, TypeStandard))
}

// startOrReject starts a new client. If the broker already has MaxConnections clients, the new one
// gets an -ERR, and its connection is closed. If admit returns false, the connection is closed
// without an -ERR.
func (b *Broker) startOrReject(c *client) {
	admitted := b.clients.admit(c)
	if !admitted {
		if b.clients.isOpen() { // so there are too many rejected clients
			c.warnOfClose(closing.TooManyClients)
		}
		_ = c.conn.Close()
		return
	}
	c.start()
}
