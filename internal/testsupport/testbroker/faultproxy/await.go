package faultproxy

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"vigil/internal/humantime"
	"vigil/internal/subject"
	"vigil/internal/units"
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
	text := fmt.Sprintf("waited %s for %s: %s", took.Round(time.Millisecond), event, state)
	return p.errorLocked(text, conns, ctx.Err())
}

// AwaitConnect waits until the client called name is connected, or any client if name is "". A client is
// connected when the broker has read its CONNECT and has sent the first PONG. AwaitConnect returns the
// client's name, and its connection's client_id.
func (p *Proxy) AwaitConnect(ctx context.Context, name string) (clientName string, clientID uint64, err error) {
	err = p.await(ctx, "a connection"+ofClient(name), func() bool {
		for _, r := range p.openLocked() {
			if r.gotPong && (name == "" || r.name == name) {
				clientName, clientID = r.name, r.clientID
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
	return clientName, clientID, err
}

// AwaitSubscribers waits until the broker has processed at least n subscriptions that receive all
// messages to pattern, which may have wildcards. If name is not "", only subscriptions of the client with
// that name count.
func (p *Proxy) AwaitSubscribers(ctx context.Context, pattern string, n int, name string) error {
	if err := subject.CheckPattern(pattern); err != nil {
		return fmt.Errorf("await subscribers: %w", err)
	}
	what := fmt.Sprintf("%s to %q%s", units.Count(n, "subscription"), pattern, ofClient(name))
	named := func() []*record {
		return slices.DeleteFunc(p.openLocked(), func(r *record) bool { return name != "" && r.name != name })
	}
	have := 0
	return p.await(ctx, what, func() bool {
		have = 0
		for _, r := range named() {
			have += r.countCovering(pattern)
		}
		return have >= n
	}, func() (string, []*record) {
		open := named()
		if len(open) == 0 {
			return "no such client is connected" + p.obstacleLocked(), nil
		}
		return fmt.Sprintf("there are %d; connected: %s", have, joinSome(open, (*record).describeSubscribed)), open
	})
}

// Reconnect has the durations of a reconnect.
type Reconnect struct {
	// Fault is the fault, as in the timeline.
	Fault string
	// Noticed is the time from the fault until the client closed the old connection, or made
	// another one. If several clients are affected, it is the time of the slowest one.
	//
	// It is 0 if the client kept its connection. It is also 0 if the time is unknown, because the
	// proxy closed the connection first (Kill, Reset, Restart), or because the kernel drops the
	// client's packets.
	Noticed time.Duration
	// Back is the time from the fault until the client had a working connection, and all its
	// subscriptions were in effect again. Subscriptions to inboxes are ignored.
	Back time.Duration
}

// AwaitReconnect waits until the clients that the last fault affected are connected again, with the same
// subscriptions as before. If name is not "", it waits only for the client with that name. A client that
// has kept its connection during Freeze or BlackHole counts as connected again when all data that was
// held back has arrived. The result has the times of the slowest client.
func (p *Proxy) AwaitReconnect(ctx context.Context, name string) (Reconnect, error) {
	p.mu.Lock()
	a := p.lastFault
	p.mu.Unlock()
	if a == nil {
		return Reconnect{}, errors.New("await reconnect: there was no fault yet while a client was connected")
	}
	lost := withFault(a.expected, name)
	if len(lost) == 0 {
		return Reconnect{}, fmt.Errorf("await reconnect: no client named %q was connected at %s", name, a.text)
	}
	var missing, free []lostConn
	err := p.await(ctx, fmt.Sprintf("%s to be back after %s", clientsText(len(lost), name), a.name), func() bool {
		missing, free = p.missingLocked(a, name)
		return len(missing) == 0
	}, func() (string, []*record) {
		return explainMissing(missing, free) + p.obstacleLocked(), affectedRecords(missing, free)
	})
	if err != nil {
		return Reconnect{}, err
	}
	r := Reconnect{Fault: a.text, Back: time.Since(a.at)}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, l := range lost {
		if at := l.noticedAt(); !at.IsZero() {
			r.Noticed = max(r.Noticed, at.Sub(l.fault.at))
		}
	}
	return r, nil
}

// AwaitStale waits until all connections that faults have affected were detected as stale. This means:
// the client has closed its connection or made another one, or the broker has sent 'Stale Connection'.
// If name is not "", only connections of the client with that name count. Connections that were made
// after the fault do not count, nor do connections that a fault has closed. If there was no fault,
// AwaitStale waits until the broker has sent 'Stale Connection' on any connection.
//
// AwaitStale fails at once if no client can detect anything. There are two cases: the broker is silent
// and no such client was connected when that began, or the proxy closed the connections before the
// clients noticed the fault.
func (p *Proxy) AwaitStale(ctx context.Context, name string) error {
	p.mu.Lock()
	a := p.lastFault
	noneAffected := p.silentLocked() && (a == nil || p.connectedSinceLocked(a) || len(withFault(a.hit, name)) == 0)
	p.mu.Unlock()
	if noneAffected {
		return fmt.Errorf("await stale: no connection%s was open when the broker became silent", ofClient(name))
	}
	what := "a connection" + ofClient(name) + " to be found stale"
	if a != nil {
		what = fmt.Sprintf("%s to notice that the broker is silent (%s)", clientsText(len(withFault(a.hit, name)), name), a.name)
	}
	var unaware []lostConn // their clients have not noticed the fault yet
	var late []lostConn    // closed by the proxy before their clients noticed a silent fault
	var closed []lostConn  // closed by a fault such as Kill
	err := p.await(ctx, what, func() bool {
		if p.lastFault == nil {
			return slices.ContainsFunc(p.recordsLocked(), func(r *record) bool { return (name == "" || r.name == name) && r.stale })
		}
		unaware, late, closed = nil, nil, nil
		lost := withFault(p.lastFault.hit, name)
		for _, l := range lost {
			switch {
			case l.noticed():
			case !l.closedByProxy:
				unaware = append(unaware, l)
			case l.fault.silent():
				late = append(late, l)
			default:
				closed = append(closed, l)
			}
		}
		// If there are late connections, waiting is useless: their clients can no longer detect the fault.
		return len(late) > 0 || len(lost) > 0 && len(unaware) == 0
	}, func() (string, []*record) {
		switch {
		case p.lastFault == nil:
			return "there was no fault, and the broker has found no stale connection", p.openLocked()
		case len(unaware) == 0:
			return p.lastFault.name + " affected none", nil
		case p.cfg.DropPackets:
			return "with DropPackets the test broker cannot see whether a client closes its connection", recordsOf(unaware)
		}
		return fmt.Sprintf("%d did not: %s; a client notices when its PINGs get no PONG: use a shorter PING interval, or wait longer",
			len(unaware), joinSome(unaware, lostConn.String)), recordsOf(unaware)
	})
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil || p.lastFault == nil:
		return err
	case len(late) > 0:
		return p.errorLocked(fmt.Sprintf("await stale: %d of %s did not notice %s before the connection was closed for them: %s",
			len(late), units.Count(len(withFault(p.lastFault.hit, name)), "client"), late[0].fault.name, joinSome(late, lostConn.String)), recordsOf(late), nil)
	case len(closed) > 0 && len(closed) == len(withFault(p.lastFault.hit, name)):
		return fmt.Errorf("await stale: %s has closed the connections itself, so clients had nothing to detect", p.lastFault.name)
	}
	return nil
}

// silentLocked reports whether the broker is silent for all clients, also for new ones.
func (p *Proxy) silentLocked() bool {
	return p.backend == nil || p.brokerFaults.frozen || p.brokerFaults.blackHole != 0
}

// connectedSinceLocked reports whether any client has connected since the fault a.
func (p *Proxy) connectedSinceLocked(a *affectedConns) bool {
	return slices.ContainsFunc(p.recordsLocked(), func(r *record) bool { return r.handshakeNumber > a.handshakes && r.gotPong })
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
// broker is down or silent.
func (p *Proxy) AwaitHeld(ctx context.Context) error {
	return p.await(ctx, "a connection that gets no answer", func() bool {
		for c := range p.conns {
			if c.state == stateWaiting {
				return true
			}
		}
		return false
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
