package guard

import (
	"errors"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

const (
	// steadyInterval is the longest time between two comparisons, and joinInterval that while the lines get in step.
	steadyInterval, joinInterval = merge.Overlap, merge.Overlap / 4
	// countsInterval is the time between two PINGs while a merge has counts. Only PONGs make it forget them.
	countsInterval = time.Second
	// maxJoin limits the wait for nats.go's new transport to get in step with an outdated extra connection.
	maxJoin = 2 * time.Second
)

// check looks at both lines, and does all that is due.
func (m *merger) check() {
	now := time.Now()
	m.checkAt = time.Time{}
	if len(m.subs) == 0 && m.extra == nil {
		return
	}
	ownChanged, extraChanged := m.lines[ownSide].observe(now), m.lines[extraSide].observe(now)
	if ownChanged || extraChanged || !now.Before(m.compareAt) {
		m.routeReplies() // before a handler gets a held request
		m.catchUp()      // a PONG counts only after the messages before it
		m.compare(now)
	}
	m.checkBy(m.compareAt)
	for i := range m.lines {
		m.checkBy(m.lines[i].askEarly(now))
	}
}

// comparison sums up the standings of all subscriptions. The arrays have a value for each side.
type comparison struct {
	protection merge.Facts
	owes       [2]int
	isCovered  [2]bool
	needsPong  [2]bool
	lacksSince time.Time  // when the oldest message arrived for which the program's server is behind, or zero
	mayLeave   bool       // a subscription has proof that the program's server lacks messages
	mustStay   bool       // a subscription has messages only at that server
	needsExtra bool       // the extra connection is a main line, and the program's is not in step with it
	wantsExtra bool       // a subscription is old enough for a second line; a short one must not cost a login
	refused    *mergedSub // a subscription that the program's own server has refused, or nil
}

// compare advances all subscriptions, replaces lines, and reports the protection.
func (m *merger) compare(now time.Time) {
	server := m.guard.serverInUse()
	obstacle := m.obstacle(server)
	mayPair := obstacle == nil && server.id != ""
	var c comparison
	for s := range m.subs {
		// A drain has unsubscribed on the program's connection. With messages from the other one, it might never end.
		isDraining := s.own.sub.IsDraining()
		if isDraining || s.hasGap {
			s.hasGap = false
			m.leaveExtra(s)
		}
		if !isDraining {
			m.confirm(s, mayPair, &c, now)
			m.compareSub(s, &c, now)
		}
	}
	m.compareAt = now.Add(steadyInterval)
	isQuiet := c.protection.InStep == len(m.subs) && c.owes == [2]int{} && c.needsPong == [2]bool{}
	if isQuiet {
		m.compareAt = now.Add(liveness.QuietInterval(len(m.subs)))
	}
	for i := range m.lines {
		l := &m.lines[i]
		l.isCovered, l.isQuiet = c.isCovered[i], isQuiet
		age := now.Sub(l.answers.Sent)
		if c.needsPong[i] && age >= joinInterval || c.owes[ownSide]+c.owes[extraSide] > 0 && age >= countsInterval {
			l.ping(now)
		}
		if c.needsPong[i] && !l.isDown {
			m.compareAt = now.Add(joinInterval)
		}
	}
	if own := m.lines[ownSide]; !own.isDown {
		own.conn.setLacksSince(c.lacksSince)
	}
	m.replaceLines(c, now)
	isOwnDown := m.lines[ownSide].isDown
	if mayPair && !isOwnDown && m.extra == nil && c.wantsExtra {
		m.startSearch(server, now)
	}

	f := c.protection
	if obstacle != nil {
		f.RuleOut(obstacle)
	}
	if s := c.refused; s != nil {
		f.Err, f.Subject, f.IsAtExtra, f.IsRefusal = s.at[ownSide].refusal, s.subject, false, true
	}
	isPair := m.extra != nil && !isOwnDown && !m.extra.isOutdated
	if !isPair {
		f.InStep = 0
	}
	areAllNew := m.extra == nil && !isOwnDown && !c.wantsExtra // no search has been tried for them
	f.IsJoining, f.Own, f.SearchErr = isPair || areAllNew, server.name, m.search.err
	if m.extra != nil {
		f.Extra = m.extra.name
	}
	m.publishProtection(m.protection.Update(f, now))
}

// A server keeps a message away only from the connection that has sent it, and beneath TLS the guard cannot read what the
// program publishes.
var errNoEcho = errors.New("with nats.NoEcho, a second server would send the program its own messages; publish on another connection, or remove that option")

var errInProcess = fmt.Errorf("%w: nats.InProcessServer reaches only one server", connection.ErrNoSecondServer)

// obstacle returns the reason why no extra connection can help, or nil.
func (m *merger) obstacle(server serverFacts) error {
	switch {
	case m.guard.hooks.options.NoEcho:
		return errNoEcho
	case server.id != "" && !liveness.MayHaveSecond(server.cluster, m.search.ownName, server.addresses):
		return connection.ErrNoCluster
	case server.id != "" && m.guard.hooks.server != nil:
		return errInProcess
	}
	return nil
}

// confirm takes the next step to get s confirmed on both sides.
func (m *merger) confirm(s *mergedSub, mayPair bool, c *comparison, now time.Time) {
	for i := range s.at {
		at := &s.at[i]
		switch {
		case at.input == nil || !at.confirmedAt.IsZero():
		case m.lines[i].answers.Sent.After(at.sentAt):
			at.confirmedAt = now
			if side(i) != s.main {
				s.merge.Subscribed(now)
			}
		default:
			c.needsPong[i] = true
		}
	}
	m.checkPermissions(s)
	own, extra := s.at[ownSide], s.at[extraSide]
	if own.refusal != nil {
		c.refused = s
		return
	}
	if !mayPair || extra.isRequested {
		return
	}
	s.merge.Expect()
	// A second line that began before the main one would hold older messages, and a doubt would deliver them late.
	if own.confirmedAt.IsZero() || now.Sub(own.confirmedAt) < merge.Overlap {
		return
	}
	c.wantsExtra = true
	if m.extra != nil && !m.extra.isOutdated {
		m.subscribeExtra(s)
	}
}

// compareSub compares the lines of s, and lets the second one deliver while the main one is in doubt.
func (m *merger) compareSub(s *mergedSub, c *comparison, now time.Time) {
	main, second := s.main, s.main.other()
	standing := s.merge.Compare(m.lines[main].answers, m.lines[second].answers)
	if standing.InStep {
		s.at[main].isAccepted, s.at[second].isAccepted = true, true
	}
	s.merge.SetDoubt(m.lines[main].inDoubt, m.deliverTo(s))
	if m.lines[main].isDown && standing.InStep { // no mere doubt, and nats.go may not find a server for long
		s.merge.DeliverHeld(m.deliverTo(s))
	}

	hasSecond, held := !standing.SubscribedAt.IsZero(), standing.OldestHeld
	c.isCovered[main] = c.isCovered[main] || hasSecond
	c.needsPong[main] = c.needsPong[main] || hasSecond && !standing.InStep || !held.IsZero() && now.Sub(held) >= merge.Overlap
	c.needsExtra = c.needsExtra || main == extraSide && !standing.InStep
	c.owes[main] += standing.MainOwes
	c.owes[second] += standing.SecondOwes
	c.needsPong[second] = c.needsPong[second] || standing.NeedsSecondPong
	if standing.MainBehind && main == ownSide {
		c.lacksSince = moment.First(c.lacksSince, held)
	}
	c.mayLeave, c.mustStay = c.mayLeave || standing.MayLeave && main == ownSide, c.mustStay || standing.MustStay || s.at[extraSide].refusal != nil
	m.protection.Gap.Add(s.merge.TakeGap(s.subject))
	c.protection.Subs++
	isProtected := c.protection.Add(s.subject, standing, s.at[extraSide].refusal, main == extraSide)
	s.isProtected.Store(isProtected && !m.lines[ownSide].isDown && !m.lines[extraSide].isDown && !m.extra.isOutdated)
}

// replaceLines closes a line that is useless, or past a limit.
func (m *merger) replaceLines(c comparison, now time.Time) {
	x := m.extra
	if x == nil {
		return
	}
	own := &m.lines[ownSide]
	mayHandOver := x.isOutdated && !own.inDoubt && !own.answers.Sent.IsZero()
	if mayHandOver && x.handoverSince.IsZero() {
		x.handoverSince = now
	}
	isFull := m.memory.IsFull() || max(c.owes[ownSide], c.owes[extraSide]) > merge.MaxCounts
	switch {
	case m.lines[extraSide].conn.hasEnded(), m.lines[extraSide].conn.stale.Load() != nil:
		m.search.lostAddress = m.lines[extraSide].conn.address
		m.dropExtra()
	case c.mayLeave && !c.mustStay && !own.inDoubt && !m.lines[extraSide].inDoubt && m.guard.willReconnect():
		m.leaveOwnServer()
	case isFull && !own.conn.hasEnded():
		m.dropExtra()
	case mayHandOver && (!c.needsExtra || now.Sub(x.handoverSince) >= maxJoin):
		m.dropExtra()
	case len(m.subs) == 0 && now.Sub(m.removedAt) >= idleWait:
		m.dropExtra()
	case isFull: // nats.go has not dialled yet, and its old transport brings nothing more
		m.ownDialled(m.lines[ownSide].conn)
	}
}

// leaveOwnServer makes nats.go connect to another server, because its own does not get the messages.
func (m *merger) leaveOwnServer() {
	m.guard.preferOtherServer()
	m.lines[ownSide].conn.closeWith(&connection.Loss{Cause: connection.CauseNotDelivering, Err: connection.ErrMainBehind})
}

// publishProtection updates the guard's status, and emits e if hasEvent is true.
func (m *merger) publishProtection(e connection.Event, hasEvent bool) {
	g := m.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	g.current.Protection, g.current.ProtectionErr, g.current.SecondLine = m.protection.State, m.protection.Err, ""
	if m.extra != nil && len(m.subs) > 0 {
		g.current.SecondLine = m.extra.name
	}
	if hasEvent && !g.isClosed() && g.current.State != connection.StateClosed {
		g.emit(e)
	}
}
