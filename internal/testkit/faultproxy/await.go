package faultproxy

import (
	"context"
	"fmt"
	"slices"
	"time"

	"vigil/internal/base/humantime"
	"vigil/internal/base/units"
	"vigil/internal/protocol/subject"
)

// await waits until isDone returns true. event names what await waits for, as in "waited 5s for a
// connection". If ctx is done first, the error contains the result of describe: the present state as
// text, and the connections that this text is about. Both functions are called with mu held.
func (p *Proxy) await(ctx context.Context, event string, isDone func() bool, describe func() (state string, conns []*record)) error {
	start := time.Now()
	for {
		p.mu.Lock()
		done := isDone()
		changed, closed := p.changed, p.closed
		p.mu.Unlock()
		if done {
			return nil
		}
		if closed {
			return ErrClosed
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return p.timeoutError(ctx, event, start, describe)
		}
	}
}

// awaitSubs is like await, for a condition that depends on accepted subscriptions. While it waits, connections
// read beyond the limit of their queues, up to the answer to their last SUB. They do not at other times, because
// that takes a slow reader's backlog out of the broker.
func (p *Proxy) awaitSubs(ctx context.Context, event string, isDone func() bool, describe func() (state string, conns []*record)) error {
	p.addSubWaits(1)
	defer p.addSubWaits(-1)
	return p.await(ctx, event, isDone, describe)
}

// addSubWaits changes subWaits, and wakes the connections that wait for space.
func (p *Proxy) addSubWaits(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.subWaits += n
	for c := range p.conns {
		c.cond.Broadcast()
	}
}

// WithTimeout limits a wait, whose error then names this timeout. A deadline alone does not show it, because a busy
// machine may begin the wait later.
func WithTimeout(ctx context.Context, timeout time.Duration) (context.Context, context.CancelFunc) {
	return context.WithTimeoutCause(ctx, timeout, waitLimit(timeout))
}

// waitLimit is the cause of a context from WithTimeout that has expired.
type waitLimit time.Duration

func (waitLimit) Error() string { return context.DeadlineExceeded.Error() }
func (waitLimit) Unwrap() error { return context.DeadlineExceeded }

// timeoutError returns the error of a wait that began at start and took too long. event and describe
// are the arguments of await.
func (p *Proxy) timeoutError(ctx context.Context, event string, start time.Time, describe func() (state string, conns []*record)) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	state, conns := describe()
	took := time.Since(start)
	if deadline, ok := ctx.Deadline(); ok {
		took = min(took, deadline.Sub(start))
	}
	if limit, ok := context.Cause(ctx).(waitLimit); ok {
		took = time.Duration(limit)
	}
	text := fmt.Sprintf("waited %s for %s: %s", took.Round(time.Millisecond), event, state)
	return p.errorLocked(text, conns, ctx.Err())
}

// availableLocked returns the open connections of the client called name, or of all clients if name is "".
// Those of this broker come first. It leaves out connections to other servers of the cluster that a
// fault holds up or is about to close: their clients have not moved yet.
func (p *Proxy) availableLocked(name string) []*conn {
	isOpen := func(c *conn) bool { return c.state == stateOpen && (name == "" || c.rec.name == name) }
	own := p.selectLocked(func(c *conn) bool { return c.proxy == p && isOpen(c) })
	others := p.selectLocked(func(c *conn) bool { return c.proxy != p && isOpen(c) && !c.heldLocked() && !c.rec.doomed })
	return append(own, others...)
}

// Connection identifies a connection in a cluster.
type Connection struct {
	Proxy    *Proxy // of its server
	Client   string // the client's name
	ClientID uint64 // client_id in its INFO
}

// AwaitConnect waits until the client called name is connected, or any client if name is "". A client is
// connected when the broker has handled its CONNECT, and its first PING or SUB.
func (p *Proxy) AwaitConnect(ctx context.Context, name string) (found Connection, err error) {
	err = p.await(ctx, "a connection"+ofClient(name), func() bool {
		for _, c := range p.availableLocked(name) {
			if c.rec.isLoggedIn {
				found = Connection{Proxy: c.proxy, Client: c.rec.name, ClientID: c.rec.clientID}
				return true
			}
		}
		return false
	}, func() (string, []*record) {
		open := p.openLocked()
		if len(open) == 0 {
			return "no client is connected" + p.obstacleLocked(), nil
		}
		return "connected: " + joinSome(open, (*record).describe), open
	})
	return found, err
}

// AwaitSubscribers waits until the brokers have accepted at least n subscriptions that receive all
// messages to pattern, which may have wildcards. A connection that reads these messages from a stream counts
// as one subscription. If name is not "", only the client with that name counts.
func (p *Proxy) AwaitSubscribers(ctx context.Context, pattern string, n int, name string) error {
	if err := subject.CheckPattern(pattern); err != nil {
		return fmt.Errorf("await subscribers: %w", err)
	}
	what := fmt.Sprintf("%s to %q%s", units.Count(n, "subscription"), pattern, ofClient(name))
	var have subscribers
	isDone := func() bool {
		have = p.subscribersLocked(pattern, name)
		return have.count() >= n
	}
	describe := func() (string, []*record) {
		open := recordsOfConns(p.availableLocked(name))
		if len(open) == 0 {
			return "no such client is connected" + p.obstacleLocked(), nil
		}
		withPulls := func(r *record) string { return r.describeSubscribed() + r.pulls.text(p.catalog) }
		return fmt.Sprintf("there are %d; connected: %s", have.count(), joinSome(open, withPulls)), open
	}
	start := time.Now()
	for {
		if err := p.awaitSubs(ctx, what, isDone, describe); err != nil {
			return err
		}
		time.Sleep(time.Until(have.settledAt)) // not limited by ctx: the requests have come in time
		p.mu.Lock()
		have.pulls = slices.DeleteFunc(have.pulls, (*subscription).isRefused)
		p.mu.Unlock()
		switch {
		case have.count() >= n:
			return p.awaitInterest(ctx)
		case ctx.Err() != nil:
			return p.timeoutError(ctx, what, start, describe)
		}
	}
}

// refusalTime returns how long AwaitSubscribers waits for status 503 after the PONG that checks a pull request. Vigil's
// broker sends this status from another goroutine, and an accepted request has no answer.
func (p *Proxy) refusalTime() time.Duration {
	if p.cfg.InMemory { // virtual time passes only when the broker is idle, and tests assert exact times
		return 10 * time.Nanosecond
	}
	return 50 * time.Millisecond
}

// subscribers are the subscriptions and the readers of streams that receive a subject.
type subscribers struct {
	subs      int
	pulls     []*subscription // one for each reader
	settledAt time.Time       // when refusalTime has passed for all pulls; zero without any
}

func (s subscribers) count() int { return s.subs + len(s.pulls) }

// subscribersLocked returns the subscribers that receive all messages to pattern. If name is not "", only that client
// counts. A reader that has closed its side cannot send its next pull request.
func (p *Proxy) subscribersLocked(pattern, name string) (s subscribers) {
	for _, c := range p.availableLocked(name) {
		s.subs += c.rec.countCovering(pattern)
		if request := c.rec.pulls.covering(p.catalog, pattern); request != nil && !c.clientClosedLocked() {
			s.pulls = append(s.pulls, request)
			s.settledAt = latest(s.settledAt, request.accepted.Add(p.refusalTime()))
		}
	}
	return s
}

// AwaitGone waits until all connections that the last fault affected are closed.
func (p *Proxy) AwaitGone(ctx context.Context) error {
	return p.await(ctx, "the end of the connections that a fault affected", func() bool {
		return p.lastFault != nil && !slices.ContainsFunc(p.lastFault.hit, func(l lostConn) bool { return l.clientClosed.IsZero() && l.ended.IsZero() })
	}, func() (string, []*record) {
		if p.lastFault == nil {
			return "there was no fault", nil
		}
		return "some are still open since " + p.lastFault.name, nil
	})
}

// AwaitHeld waits until the proxy has accepted a connection on which the client gets no INFO, because the
// broker is down or silent. In a cluster, it also returns when the clients have moved to other servers.
func (p *Proxy) AwaitHeld(ctx context.Context) error {
	return p.await(ctx, "a connection that gets no answer", func() bool {
		for c := range p.ownConns {
			if c.state == stateWaiting {
				return true
			}
		}
		return p.size > 1 && p.lastFault != nil && len(p.matchLocked(p.lastFault, "").missing) == 0
	}, func() (string, []*record) { return "there is none", nil })
}

// AwaitIdle waits until there was no activity for the duration quiet: no client has connected or
// disconnected, and only PING and PONG were sent.
func (p *Proxy) AwaitIdle(ctx context.Context, quiet time.Duration) error {
	what := fmt.Sprintf("a pause of %s in the traffic", quiet)
	start := time.Now()
	for {
		p.mu.Lock()
		last, queued := p.lastActivityLocked()
		changed := p.changed
		p.mu.Unlock()
		wait := quiet - time.Since(last)
		if wait <= 0 && !queued {
			return nil
		}
		timer := time.NewTimer(max(wait, time.Millisecond)) // if only queued data remains, check again soon
		select {
		case <-changed:
		case <-timer.C:
		case <-ctx.Done():
			timer.Stop()
			return p.timeoutError(ctx, what, start, func() (string, []*record) {
				return "the last message passed " + humantime.Seconds(time.Since(last)) + " ago", p.openLocked()
			})
		}
		timer.Stop()
	}
}

// latest returns the later of two times.
func latest(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// lastActivityLocked returns the time of the last activity. Activities are all operations except PING and
// PONG, calls of Publish, and clients that connect or disconnect. queued is true if a connection has queued
// data that no fault holds back.
func (p *Proxy) lastActivityLocked() (last time.Time, queued bool) {
	last = p.messages.lastPublish
	for _, r := range p.recordsLocked() {
		last = latest(last, latest(latest(r.opened, r.clientClosed), latest(r.ended, r.lastMessage)))
	}
	for c := range p.conns {
		for _, d := range []Direction{ToBroker, FromBroker} {
			queued = queued || c.state == stateOpen && c.queue(d).size > 0 && !c.flow(d).held
		}
	}
	return last, queued
}
