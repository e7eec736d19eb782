package twolines

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// Compare carries out lines.Compare, and ends with Host.OnCompared. It does not wait.
func (m *Merger) Compare(round merge.Round) {
	m.post(func() { m.compareLocked(round) })
}

func (m *Merger) compareLocked(round merge.Round) {
	m.hasNews.Store(false)
	m.isFull.Store(false)
	answers := m.answersLocked()
	if m.extra == nil { // Yield may have closed it
		round.HasSpare = false
	}
	m.routeRepliesLocked(round.InDoubt) // before a handler gets a held request
	if m.hasDenial {
		m.hasDenial = false
		m.subs.WakeAll()
	}

	now := time.Now()
	m.subs.Begin(round, answers, now)
	m.catchUpLocked()
	for _, s := range m.subs.Awake() {
		s.Host.inspectLocked()
	}
	subscribe, unsubscribe := m.subs.Cover(now)
	for _, s := range subscribe {
		s.subscribeExtraLocked()
	}
	for _, s := range unsubscribe {
		s.unsubscribeExtraLocked()
	}
	sum := m.subs.Compare(now)
	for _, s := range m.subs.Awake() {
		s.Host.updateProtectedLocked()
	}
	m.subs.Finish()
	m.reportLocked(round, sum)
}

func (m *Merger) answersLocked() (answers [2]liveness.Answers) {
	if m.own != nil {
		answers[merge.Own] = m.own.Answers()
	}
	if m.extra != nil {
		answers[merge.Spare] = m.extra.Transport.Answers()
	}
	return answers
}

// inspectLocked looks for changes that nats.go does not report.
func (s *Subscription) inspectLocked() {
	// A drain has unsubscribed on the program's connection. With messages from the other one, it
	// might never end.
	isDraining := s.own.Sub.IsDraining()
	if isDraining || s.hasGap {
		s.hasGap = false
		s.leaveExtraLocked()
	}
	if isDraining {
		s.state.Drain()
	} else {
		s.checkPermissionsLocked()
	}
}

func (s *Subscription) updateProtectedLocked() {
	isProtected := s.state.IsProtected()
	s.isProtected.Store(isProtected)
	if isProtected {
		s.at[merge.Own].isAccepted = true
		s.at[merge.Spare].isAccepted = true
	}
}

// reportLocked passes the result of a comparison to the host.
func (m *Merger) reportLocked(round merge.Round, sum merge.Summary) {
	now := time.Now()
	servers := m.host.Servers(now)
	if !servers.IsOwnKnown {
		sum.Waiting = 0 // so that no search begins yet
	}
	isBeforeSearch := m.extra == nil && sum.Waiting == 0
	mayGetInStep := round.HasSpare || isBeforeSearch

	f := sum.Protection
	f.IsJoining = servers.IsStarting || mayGetInStep && !round.IsOwnLost
	f.Own = servers.Own
	f.SearchErr = servers.SearchErr
	f.SilentServers = servers.Silent
	if m.extra != nil {
		f.Extra = m.extra.Name
	}
	if servers.Obstacle != nil {
		f.RuleOut(servers.Obstacle)
	}
	if m.hasSubs.Load() {
		m.protection.Gap.Add(sum.Gap)
		m.updateProtectionLocked(f, now)
	}
	m.host.OnCompared(sum, m.protection.IsWaiting(now))
}

func (m *Merger) updateProtectionLocked(f merge.Facts, now time.Time) {
	var event *connection.Event
	e, hasEvent := m.protection.Update(f, now)
	if hasEvent {
		event = &e
	}
	m.host.SetStatus(m.statusLocked(), event)
}

func (m *Merger) statusLocked() Status {
	s := Status{Protection: m.protection.State, ProtectionErr: m.protection.Err}
	if m.extra != nil && m.hasSubs.Load() {
		s.SecondLine = m.extra.Name
	}
	return s
}
