package client

import (
	"context"
	"slices"
	"strings"
	"time"

	"vigil/connection"
	"vigil/internal/protocol/wire"
)

const (
	// repeatDeniedAfter is the time between the attempts at subscriptions that a permission denies.
	repeatDeniedAfter = 10 * time.Second
	// trialSID is the sid of a SUB that only tests a permission. No subscription has it.
	trialSID = "t"
)

// deniedSubs has the subscriptions that a permission denies on one connection. A server does not announce a new
// permission, so the client repeats their SUBs. core.mu guards deniedSubs.
type deniedSubs struct {
	all         map[*subscription]struct{}
	attempt     *subAttempt // nil unless repeated SUBs wait for their result
	isRepeating bool        // repeatDenied runs
}

// subAttempt has repeated SUBs. A PING before and one after them separate their refusals from those of new SUBs.
type subAttempt struct {
	open          map[subName][]*subscription // not refused so far
	before, after chan<- error                // identify the PINGs
	hasBegun      bool                        // the first PONG has arrived
	isTrial       bool                        // it was sent on the spare line
	sentAt        time.Time
}

func (d *deniedSubs) has(s *subscription) bool {
	_, ok := d.all[s]
	return ok
}

// recordDenied finds the subscriptions that an -ERR is about. After a reload, it has the sid, but may lack the queue
// group. mu is held.
func (rx *receiver) recordDenied(c *conn, e *connection.PermissionError) {
	if _, rest, hasSID := strings.Cut(e.Err.Text, " (sid "); hasSID {
		sid, _ := wire.CutQuoted(rest)
		if s := rx.subs.bySID[sid]; s != nil {
			rx.repeatLater(c, s)
		}
		return
	}
	for _, s := range rx.subs.withSubject(e.Subject) {
		if s.queue == e.Queue {
			rx.repeatLater(c, s)
		}
	}
}

// repeatLater adds a denied subscription, if the program has made it. A user that only publishes may lack the
// permission for the others on purpose. mu is held.
func (rx *receiver) repeatLater(c *conn, s *subscription) {
	if s.isLocal || s.isInbox || rx.closing {
		return
	}
	d := &c.in.denied
	if d.all == nil {
		d.all = make(map[*subscription]struct{})
	}
	d.all[s] = struct{}{}
	if !d.isRepeating {
		d.isRepeating = true
		rx.goUntilClosed(func(ctx context.Context) { rx.repeatDenied(ctx, c) })
	}
}

// repeatDenied makes attempts until the connection ends.
func (rx *receiver) repeatDenied(ctx context.Context, c *conn) {
	ticker := time.NewTicker(repeatDeniedAfter)
	defer ticker.Stop()
	for {
		select {
		case <-ticker.C:
			rx.beginAttempt(c)
		case <-c.closed:
			return
		case <-ctx.Done():
			return
		}
	}
}

// beginAttempt repeats the SUBs. The spare line only tests the permission: the merge decides when its copies begin.
func (rx *receiver) beginAttempt(c *conn) {
	rx.mu.Lock()
	defer rx.mu.Unlock()
	isInUse := c == rx.spare || c == rx.own && c.out.leaving == nil
	if !isInUse || c.in.denied.attempt != nil {
		return
	}
	subs := rx.selectDenied(c)
	if len(subs) == 0 {
		return
	}
	a := &subAttempt{open: make(map[subName][]*subscription), isTrial: c == rx.spare, sentAt: time.Now()}
	for _, s := range subs {
		name := subName{s.subject, s.queue}
		a.open[name] = append(a.open[name], s)
	}
	a.before = c.enqueuePing()
	c.enqueue(func(dst []byte) []byte {
		if a.isTrial {
			return appendTrials(dst, subs)
		}
		return rx.appendSubs(c, dst, subs)
	})
	a.after = c.enqueuePing()
	c.in.denied.attempt = a
}

// selectDenied returns the subscriptions for an attempt, and forgets those that have ended. mu is held.
func (rx *receiver) selectDenied(c *conn) (subs []*subscription) {
	for s := range c.in.denied.all {
		switch {
		case rx.subs.bySID[s.sid] != s || s.unsubSent:
			delete(c.in.denied.all, s)
		case c == rx.own:
			subs = append(subs, s)
		case rx.own != nil && !rx.own.in.denied.has(s): // the spare line must not begin first
			subs = append(subs, s)
		}
	}
	return subs
}

func appendTrials(dst []byte, subs []*subscription) []byte {
	for _, s := range subs {
		dst = wire.AppendSub(dst, s.subject, "", trialSID)
		dst = wire.AppendUnsub(dst, trialSID, 0)
	}
	return dst
}

// handleRepeatedRefusal handles the refusal of a repeated SUB. The program knows the cause, so there is no event, and
// Flush does not fail. Only the count of refusals grows, which keeps its alert on. e may be nil.
func (rx *receiver) handleRepeatedRefusal(c *conn, e *connection.PermissionError) (isHandled bool) {
	rx.mu.Lock()
	defer rx.mu.Unlock()
	a := c.in.denied.attempt
	if e == nil || !e.Subscription || a == nil || !a.hasBegun {
		return false
	}
	name := subName{e.Subject, e.Queue}
	if _, isRepeated := a.open[name]; !isRepeated {
		return false
	}
	a.open[name] = nil
	if !a.isTrial {
		rx.refusals.count++
	}
	return true
}

// advanceAttempt is called with each PONG. It returns the sids of the subscriptions that the own server has accepted
// again. overLimit has those that it has refused because of a limit. mu is held.
func (rx *receiver) advanceAttempt(c *conn, ping waitingPing, overLimit []refusedSub) (allowed []string) {
	d := &c.in.denied
	a := d.attempt
	if a == nil {
		return nil
	}
	for _, s := range overLimit {
		delete(d.all, s.subscription)
	}
	a.hasBegun = a.hasBegun || ping.done == a.before
	if ping.done != a.after {
		return nil
	}
	d.attempt = nil
	for _, subs := range a.open {
		for _, s := range subs {
			switch {
			case !d.has(s):
				continue
			case a.isTrial && c == rx.spare:
				s.spare = subAtSpare{}
			case !a.isTrial && c == rx.own:
				s.sentAt = a.sentAt
				allowed = append(allowed, s.sid)
			}
			delete(d.all, s)
			rx.reportChange(s)
		}
	}
	slices.Sort(allowed)
	return allowed
}
