package broker

import (
	"errors"
	"net"
	"time"

	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
	"vigil/broker/internal/monitor"
	"vigil/broker/internal/transport"
	"vigil/internal/wire"
)

// This file accepts connections, and adds and removes their clients.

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
		if errors.Is(err, net.ErrClosed) || b.lameDuck.Load() || b.isClosing() {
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
	b.startOrReject(newClient(b, b.lastID.Add(1), conn, TypeStandard))
}

// startOrReject starts a new client. If the broker already has MaxConnections clients, the new one
// gets an -ERR, and its connection is closed. If admit returns false, the connection is closed
// without an -ERR.
func (b *Broker) startOrReject(c *client) {
	if !b.admit(c) {
		_ = c.conn.Close()
		return
	}
	c.start()
}

// admit adds c to the clients of the broker. If MaxConnections is reached, it marks c as rejected.
// It returns false if there are already maxRejects rejected clients, or if the broker is stopping.
func (b *Broker) admit(c *client) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing || b.lameDuck.Load() {
		return false
	}
	if len(b.clients)-b.rejects >= b.cfg().MaxConnections {
		if b.rejects >= maxRejects {
			return false
		}
		c.rejected = true
		b.rejects++
	}
	b.clients[c.ID] = c
	b.clientWG.Add(1) // under the lock: Shutdown sets closing before it waits
	return true
}

// remove removes a client whose connection has ended, and adds the connection to the history of
// closed connections.
func (b *Broker) remove(c *client) {
	record := c.record()
	describe := func() *monitor.Conn { return record }
	if c.connectEventSent {
		b.publishClientEvent("$SYS.ACCOUNT."+record.Auth.Account+".DISCONNECT", describe)
	} else if c.reason == closing.Unauthorized {
		b.publishClientEvent("$SYS.SERVER."+b.info.ServerID+".CLIENT.AUTH.ERR", describe)
	}
	b.mu.Lock()
	delete(b.clients, c.ID)
	b.uncountConnLocked(c)
	if c.rejected {
		b.rejects--
	}
	b.closed.add(record, c.Traffic())
	b.signalAllClosedLocked()
	b.mu.Unlock()
	b.clientWG.Done()
}

// maxRejects is how many rejected clients may be connected at a time. Each of them keeps a file
// descriptor until it has read its -ERR. Above the limit, the broker closes new connections without
// an -ERR.
const maxRejects = 256

// start starts to serve the client. If this needs a goroutine, the goroutine ends with the
// connection, and Shutdown waits for it.
func (c *client) start() {
	plain, isPlain := c.conn.(*transport.Plain)
	switch {
	case c.rejected:
		c.broker.wg.Go(c.sendRejection)
	case !isPlain:
		c.beginPolled()
	case plain.MayUseTLS():
		c.broker.wg.Go(func() { c.negotiateAndRead(plain) })
	default:
		c.begin()
		c.broker.wg.Go(func() { c.readLoop(plain) })
	}
	c.startPolling() // does nothing for a Plain
}

// sendRejection sends an -ERR to a rejected client, and closes its connection.
func (c *client) sendRejection() {
	c.setReason(closing.TooManyClients)
	b := wire.AppendInfo(mem.Get(mem.MinBuffer), c.broker.infoFor(c))
	c.sendNow(wire.AppendErr(b, closing.TextMaxConnections))
	c.flushAndClose(true)
	c.broker.remove(c)
}
