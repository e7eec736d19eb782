package guard

import (
	"context"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

const (
	// maxSearch is how long a stale connection is kept if no server answers. With the default heartbeat, it is
	// closed within 10 s of the server's last byte. nats.go then calls the program's handlers, and buffers
	// published messages.
	maxSearch = 8 * time.Second
	// checkInterval is how often a stale connection is checked.
	checkInterval = 10 * time.Millisecond
)

// handleStale keeps a stale connection open while it searches for a server that answers. It returns true when data
// arrives on the stale connection again. It returns false when the connection has ended, for example because
// handleStale has closed it in favour of another server.
func (g *guard) handleStale(c *conn, loss *connection.Loss) (alive bool) {
	c.markStale(loss)
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	path := c.knownPath()
	// r decides when to close c after another server has answered.
	r := liveness.Replacement{Old: g.idOf(c), Cause: loss.Cause, SilentSince: loss.Evidence.LastHeard, MaxPause: path.PausedWait(g.cfg.PausedWait)}
	searchResult, searchSince := g.search(ctx, c), time.Now() // the channel is set to nil when a server has answered
	var next *candidate                                       // the server that has answered; nil before an answer, or if the answer is too old
	tick := time.NewTicker(checkInterval)
	defer tick.Stop()
	for {
		select {
		case <-c.ended: // closed by the server, its host or the program
			return false
		case next = <-searchResult:
			searchResult, r.New = nil, next.id
			g.setNextServer(next)
			if r.Answered.IsZero() {
				r.Answered = next.answered
			}
		case <-tick.C:
		}
		now := time.Now()
		if next != nil && !next.isFresh(now) {
			next = nil
			g.setNextServer(nil)
		}
		tcp, draining := liveness.TCPInfo(c.Conn, c.Activity), g.isDraining()
		if c.isAlive(loss, tcp, now) {
			g.setNextServer(nil)
			c.markAlive(now)
			return true
		}
		due := !r.Answered.IsZero() && r.Due(now, tcp) // it is time to change to the other server
		if !draining {
			c.holdIfBlocked(loss.Cause, tcp, path.HasProxy())
		}
		searching := searchResult != nil
		searchTimedOut := now.Sub(searchSince) > maxSearch
		switch {
		case draining: // do not search: nats.go would not connect again; its own timeouts end the drain
			cancel()
			if c.writing.Load() && searchTimedOut { // this write holds nats.go's lock, so its timeouts cannot work
				c.closeWith(loss)
				return false
			}
		case due && next != nil: // change servers
			c.closeWith(loss)
			return false
		case searching && searchTimedOut: // no server answers
			c.closeWith(loss)
			return false
		case due && !searching: // next is nil, because the server answered too long ago: search again
			searchResult, searchSince = g.search(ctx, c), now
		}
	}
}

// arrivalTolerance is more than the possible error of connection.TCPEvidence.SinceData: the kernel's clock has
// ticks of 10 ms.
const arrivalTolerance = 50 * time.Millisecond

// isAlive reports whether a stale connection works again, because a byte has arrived. With CauseUnheard, only the
// direction to the server is cut, and bytes arrive all the time. Such a connection works again when the server's
// kernel acknowledges more data than before the loss.
func (c *conn) isAlive(loss *connection.Loss, tcp connection.TCPEvidence, now time.Time) bool {
	if loss.Cause == connection.CauseUnheard {
		return tcp.Acked > loss.TCP.Acked
	}
	// LastHeard is the time of the last read, and a recent read can return data that arrived before the loss.
	// So also check that the kernel's last data is more recent than the loss.
	arrived := !tcp.Known || tcp.SinceData < now.Sub(loss.At)+arrivalTolerance
	return arrived && c.Activity.LastHeard().After(loss.Evidence.LastHeard)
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
