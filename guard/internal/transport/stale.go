package transport

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
)

// staleness is the state of a transport while it is stale.
type staleness struct {
	// Fixed after construction.
	loss       *connection.Loss
	aliveAgain chan struct{} // closed by MarkAlive

	writes atomicState[stalePolicy] // changed by the watcher
}

// has returns false if s is nil.
func (s *staleness) has(policy stalePolicy) bool { return s != nil && s.writes.load() == policy }

// stalePolicy selects what happens to writes while a transport is stale.
type stalePolicy uint32

const (
	passWrites  stalePolicy = iota // this socket is their best chance
	holdWrites                     // the next transport can send them
	delayWrites                    // they go to the socket, and are probably lost
)

func (c *Conn) policyFor(loss *connection.Loss) stalePolicy {
	switch {
	case !c.client.mayReconnect():
		return passWrites
	case c.CanResend():
		return holdWrites
	case liveness.MayBePaused(loss, loss.TCP, c.Activity.Dials.Result()):
		return passWrites
	}
	return delayWrites
}

// StaleLoss returns nil unless c is stale, or was when it ended.
func (c *Conn) StaleLoss() *connection.Loss {
	if s := c.stale.Load(); s != nil {
		return s.loss
	}
	return nil
}

// awaitRecovery marks the transport as stale, and waits. It returns true if the transport works
// again, and the host keeps it.
func (c *Conn) awaitRecovery(w *liveness.Watcher, loss *connection.Loss) (isAlive bool) {
	r := recovery{conn: c, hasSentPing: c.pings.hasSentInSilence(c.Activity)}
	r.staleness = c.markStale(loss)
	hasRecovered := w.AwaitRecovery(loss, c.Done(), r.poll)
	if hasRecovered {
		c.host.OnAlive(c)
	}
	return c.StaleLoss() == nil
}

func (c *Conn) markStale(loss *connection.Loss) *staleness {
	c.completeLoss(loss)
	c.Activity.MarkStale(loss) // before startHolding frees the reader
	s := &staleness{loss: loss, aliveAgain: make(chan struct{})}
	s.writes.store(c.policyFor(loss))
	c.stale.Store(s)
	if s.has(holdWrites) {
		c.startHolding()
	}
	c.host.OnStale(c, loss)
	return s
}

// MarkAlive ends the stale state, and sends the held data. c must be stale.
func (c *Conn) MarkAlive() {
	s := c.stale.Swap(nil)
	close(s.aliveAgain)
	c.startRelease()
}

// awaitEndOfStale waits until the transport is alive again or has ended. It returns false after
// timeout.
func (c *Conn) awaitEndOfStale(s *staleness, timeout time.Duration) (isOver bool) {
	select {
	case <-s.aliveAgain:
	case <-c.Done():
	case <-time.After(timeout):
		return false
	}
	return true
}

// recovery is the state of awaitRecovery.
type recovery struct {
	*staleness
	conn        *Conn
	hasSentPing bool // the server has a PING to answer
}

// poll is called every liveness.PollInterval.
func (r *recovery) poll(tcp connection.TCPEvidence) {
	c := r.conn
	c.host.OnStillStale()
	if c.client.IsClosed() { // Close sends the held data
		return
	}
	if r.has(delayWrites) && c.policyFor(r.loss) == passWrites { // a dial has shown a pause
		r.writes.store(passWrites)
	}
	isAllAcked := tcp.Acked > r.loss.TCP.Acked && tcp.Unacked == 0 && tcp.Unsent == 0
	if r.has(holdWrites) && !r.hasSentPing && isAllAcked {
		// The server reads again, but has nothing to answer: the PING waited for a blocked write,
		// and is held.
		r.writes.store(passWrites)
		c.startRelease()
	}
	if r.has(holdWrites) {
		c.startHolding() // again, because nats.go may have replaced the deadline
	}
	// nats.go's own timeouts end a drain, unless a write holds its lock.
	blocksDrain := c.client.IsDraining() && c.out.isBusy.Load()
	if blocksDrain && time.Since(r.loss.At) > lines.MaxSearch {
		c.End(r.loss)
	}
}
