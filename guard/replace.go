package guard

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/standby"
)

// handleStale keeps a stale connection open while it searches for a server that answers. It returns true when data
// arrives on the stale connection again. It returns false when the connection has ended, for example because
// handleStale has closed it in favour of another server.
func (g *guard) handleStale(c *conn, loss *connection.Loss) (alive bool) {
	c.markStale(loss)
	path, began := c.knownPath(), time.Now()
	stale := standby.Stale{
		Socket: &c.Socket, Server: g.idOf(c), Loss: loss, PausedWait: path.PausedWait(g.cfg.PausedWait), Ended: c.ended,
		Search: g.search(c), OnCandidate: g.setNextServer,
		OnCheck: func(tcp connection.TCPEvidence) (mayReplace bool) {
			if !g.isDraining() {
				c.holdIfBlocked(loss.Cause, tcp, path.HasProxy())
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
	loss       *connection.Loss
	aliveAgain chan struct{} // closed when the connection is alive again
}

// markStale marks the connection as stale and reports the loss. The connection stays open.
func (c *conn) markStale(loss *connection.Loss) {
	c.fillMissing(loss)
	c.stale.Store(&staleness{loss, make(chan struct{})})
	c.guard.onLost(c, loss)
}

// markAlive ends the stale state, emits EventResumed without a deaf window, and sends the held data. If another
// goroutine has already done so, markAlive does nothing.
func (c *conn) markAlive(now time.Time) {
	c.guard.onAlive(c, now) // emits the event, unless the guard's state is already "connected"
	s := c.stale.Swap(nil)
	if s == nil {
		return
	}
	close(s.aliveAgain)
	// This goroutine belongs to the connection. It ends when the socket has accepted the held data.
	go c.release()
}
