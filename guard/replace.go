package guard

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
)

// awaitRecovery is called when the connection in use is stale. It returns true when data arrives again, and false when the
// connection has ended, for example because the driver has closed it in favour of another server.
func (c *conn) awaitRecovery(loss *connection.Loss) (isAlive bool) {
	g, hasSentPing := c.guard, c.hasSentPing()
	holds := c.markStale(loss)
	isAlive = c.watcher.AwaitRecovery(loss, c.ended, func(tcp connection.TCPEvidence) {
		g.tick()                 // the program may have called Drain or Close
		if g.isClosedForGood() { // Close sends the held data
			return
		}
		hasTakenAll := tcp.Acked > loss.TCP.Acked && tcp.Unacked == 0 && tcp.Unsent == 0
		if holds && !hasSentPing && hasTakenAll {
			// The server reads again, but has nothing to answer: the PING waited for a blocked write, and is held.
			holds = false
			// Owned by the connection. Ends when the socket has accepted the held data, or is closed.
			go c.release(time.Time{})
		}
		if holds {
			c.startHolding() // again, because nats.go may have replaced the deadline
		}
		// nats.go's own timeouts end a drain, unless a write holds its lock.
		if g.isDraining() && c.writing.Load() && time.Since(loss.At) > lines.MaxSearch {
			c.closeWith(loss)
		}
	})
	if isAlive {
		c.guard.onAlive(c)
	}
	return c.stale.Load() == nil
}

// staleness is the state of a connection while it is stale.
type staleness struct {
	loss         *connection.Loss
	aliveAgain   chan struct{} // closed when the connection is alive again
	delaysWrites bool          // writes are not held, and the server probably never gets them
}

// markStale marks the connection as stale and reports the loss. The connection stays open. From now on, writes are held if
// their messages can be sent on another connection. That is not possible with TLS or a WebSocket.
func (c *conn) markStale(loss *connection.Loss) (holds bool) {
	g, o := c.guard, c.guard.hooks.options
	c.fillMissing(loss)
	c.Activity.MarkStale(loss) // before startHolding frees the reader
	g.root().resolver.Hurry()
	reconnects := o.AllowReconnect && !g.isDraining()
	holds = c.canResend()
	c.stale.Store(&staleness{loss: loss, aliveAgain: make(chan struct{}), delaysWrites: reconnects && !holds && !liveness.MayBePaused(loss)})
	if holds {
		c.startHolding()
	}
	if g.parent != nil { // its parent may close the extra connection at any time
		c.avoidServer()
	}
	c.recordSilence()
	g.onLoss(c, lines.Stale, loss)
	g.addSubscriptionsToOutage()
	return holds
}

// markAlive ends the stale state, and sends the held data.
func (c *conn) markAlive() {
	close(c.stale.Swap(nil).aliveAgain)
	// Owned by the connection. Ends when the socket has accepted the held data.
	go c.release(time.Time{})
}
