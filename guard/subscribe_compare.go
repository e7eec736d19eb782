package guard

import (
	"errors"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// compare carries out lines.Compare.
func (m *merger) compare(round merge.Round) {
	m.hasNews.Store(false)
	m.isFull.Store(false)
	var answers [2]liveness.Answers
	if m.own != nil {
		answers[merge.Own], _ = m.own.pingState()
	}
	if m.extra != nil {
		answers[merge.Spare], _ = m.extra.transport.pingState()
	}
	round.HasSpare = round.HasSpare && m.extra != nil // it may have given up its place
	m.routeReplies(round.InDoubt)                     // before a handler gets a held request

	if m.hasDenial {
		m.hasDenial = false
		m.subs.WakeAll()
	}
	now := time.Now()
	m.subs.Begin(round, answers, now)
	m.catchUp()
	for _, s := range m.subs.Awake() {
		m.inspect(s.Host)
	}
	subscribe, unsubscribe := m.subs.Cover(now)
	for _, s := range subscribe {
		m.subscribeExtra(s)
	}
	for _, s := range unsubscribe {
		m.unsubscribeExtra(s)
	}
	sum := m.subs.Compare(now)
	for _, s := range m.subs.Awake() {
		s.Host.setProtected(s.IsProtected())
	}
	m.subs.Finish()
	m.report(round, sum)
}

// inspect looks for changes that nats.go does not report.
func (m *merger) inspect(s *mergedSub) {
	// A drain has unsubscribed on the program's connection. With messages from the other one, it might never end.
	isDraining := s.own.sub.IsDraining()
	if isDraining || s.hasGap {
		s.hasGap = false
		m.leaveExtra(s)
	}
	if isDraining {
		s.sub.Drain()
	} else {
		m.checkPermissions(s)
	}
}

func (s *mergedSub) setProtected(isProtected bool) {
	s.isProtected.Store(isProtected)
	if isProtected {
		s.at[merge.Own].isAccepted, s.at[merge.Spare].isAccepted = true, true
	}
}

// report passes the result of a comparison to the status and to the machine.
func (m *merger) report(round merge.Round, sum merge.Summary) {
	g, f, now := m.guard, sum.Protection, time.Now()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.known.id == "" { // a search could not recognize the program's own server yet
		sum.Waiting = 0
	}
	areAllNew := m.extra == nil && sum.Waiting == 0 // no search has been tried for them
	f.IsJoining, f.Own, f.SearchErr = !round.IsOwnLost && (round.HasSpare || areAllNew), g.current.Server, g.driver.searchErr()
	f.SilentServers = g.order.silent.Except("", now)
	if m.extra != nil {
		f.Extra = m.extra.name
	}
	if err := g.obstacle(); err != nil {
		f.RuleOut(err)
	}
	if m.hasSubs.Load() {
		m.protection.Gap.Add(sum.Gap)
		m.setStatus(m.protection.Update(f, now))
	}
	g.driver.step(lines.Event{Kind: lines.Compared, Summary: sum, IsWaiting: m.protection.IsWaiting(now)})
}

// A server keeps a message away only from the connection that has sent it, and beneath TLS the guard cannot read what the
// program publishes.
var errNoEcho = errors.New("with nats.NoEcho, a second server would send the program its own messages; publish on another connection, or remove that option")

var errInProcess = fmt.Errorf("%w: nats.InProcessServer reaches only one server", connection.ErrNoSecondServer)

// obstacle returns the reason why no extra connection can help, or nil. The caller holds mu.
func (g *guard) obstacle() error {
	switch server := &g.known; {
	case g.hooks.options.NoEcho:
		return errNoEcho
	case server.id == "":
	case !liveness.MayHaveSecond(server.cluster, server.name, len(server.servers)):
		return connection.ErrNoCluster
	case g.hooks.server != nil:
		return errInProcess
	}
	return nil
}

// publishProtection is setStatus for callers that do not hold guard.mu.
func (m *merger) publishProtection(e connection.Event, hasEvent bool) {
	m.guard.mu.Lock()
	defer m.guard.mu.Unlock()
	m.setStatus(e, hasEvent)
}

// setStatus updates the protection in the guard's status, and emits e if hasEvent is true.
func (m *merger) setStatus(e connection.Event, hasEvent bool) {
	g := m.guard
	g.current.Protection, g.current.ProtectionErr, g.current.SecondLine = m.protection.State, m.protection.Err, ""
	if m.extra != nil && m.hasSubs.Load() {
		g.current.SecondLine = m.extra.name
	}
	if hasEvent && !g.isClosed() && g.current.State != connection.StateClosed {
		g.emit(e)
	}
}
