package guard

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/standby"
)

// handleStale keeps a stale connection open while it searches for a server that accepts the login. It returns true when data
// arrives on the stale connection again. It returns false when the connection has ended, for example because
// handleStale has closed it in favour of another server.
func (g *guard) handleStale(c *conn, loss *connection.Loss) (alive bool) {
	hasSentPing := c.hasSentPing()
	holds := c.markStale(loss)
	path, began, search := c.knownPath(), time.Now(), newLoginSearch(c)
	stale := standby.Stale{
		Socket: &c.Socket, Server: g.idOf(c), Loss: loss, PausedWait: path.PausedWait(g.cfg.PausedWait), Ended: c.ended,
		Search: search.steps(), MustKeep: search.mustKeep, OnCandidate: g.setNextServer,
		OnCheck: func(tcp connection.TCPEvidence) (mayReplace bool) {
			if g.isClosedForGood() { // Close sends the held data
				return false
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
			if !g.isDraining() {
				return true
			}
			// nats.go would not connect again. Its own timeouts end the drain, unless a write holds its lock.
			if c.writing.Load() && time.Since(began) > standby.MaxSearch {
				c.closeWith(loss)
			}
			return false
		},
	}
	if alive = stale.Await(); alive {
		c.markAlive(time.Now())
	} else {
		c.closeWith(loss)
	}
	return alive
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
	reconnects := o.AllowReconnect && !g.isDraining()
	holds = reconnects && c.plain.Load() && o.ReconnectBufSize >= 0
	c.stale.Store(&staleness{loss: loss, aliveAgain: make(chan struct{}), delaysWrites: reconnects && !holds && !kernelAcknowledges(loss.Cause)})
	if holds {
		c.startHolding()
	}
	if g.parent != nil { // the merger may close the extra connection at any time
		c.avoidServer()
	}
	g.onLost(c, loss)
	g.addSubscriptionsToOutage()
	return holds
}

// kernelAcknowledges reports whether the server's kernel still acknowledged data when the connection became stale.
func kernelAcknowledges(cause connection.Cause) bool {
	return cause == connection.CauseFrozen || cause == connection.CauseNotReading
}

// markAlive ends the stale state, emits EventResumed, and sends the held data. If another
// goroutine has already done so, markAlive does nothing.
func (c *conn) markAlive(now time.Time) {
	c.guard.onAlive(c, now) // emits the event, unless the guard's state is already "connected"
	s := c.stale.Swap(nil)
	if s == nil {
		return
	}
	close(s.aliveAgain)
	// This goroutine belongs to the connection. It ends when the socket has accepted the held data.
	go c.release(time.Time{})
}
