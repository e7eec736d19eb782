package lines

//vigil:pure

import (
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

// compareCost is the pause after a comparison for each subscription that was awake. So comparisons
// take a small part of the time, however many subscriptions there are.
const compareCost = 20 * time.Microsecond

// minPingInterval limits the PINGs for a decision that still waits after the PONG that it needed.
// Such decisions wait for merge.Overlap anyway, so a quarter of it adds little delay.
const minPingInterval = merge.Overlap / 4

// merges describes the last comparison.
type merges struct {
	round      merge.Round
	began      time.Time
	ended      time.Time
	answered   [2]time.Time // Line.Answered when it began
	isRunning  bool
	isOutdated bool // a line has begun or ended since it began
	isAwake    bool // later comparisons may have another result, even without news
	summary    merge.Summary
}

func (c *merges) record(e Event, now time.Time) {
	c.ended = now
	c.isRunning = false
	c.isAwake = e.Summary.Awake > 0 || e.IsWaiting
	if !c.isOutdated {
		c.summary = e.Summary
	}
}

var sides = [...]merge.Side{merge.Own, merge.Spare}

// works reports whether a line is open, and not stale. A stale spare line counts while it is the
// last one.
func (m *Machine) works(side merge.Side) bool {
	if side == merge.Own {
		return m.own.state == open && !m.isLost()
	}
	return m.spare.isOpen()
}

// lateOrWake reports whether a line is late with a PONG.
func (m *Machine) lateOrWake(side merge.Side) bool {
	isLate := m.dueOrWake(m.facts.Lines[side].Doubt.At(liveness.DoubtWithSecond))
	if isLate {
		m.wakeAt(m.now.Add(liveness.DoubtWithSecond)) // any byte ends the doubt
	}
	return isLate
}

// pongAt returns from when a decision needs a PONG of a line, or the zero time.
func (m *Machine) pongAt(side merge.Side) time.Time {
	if side == merge.Spare && !m.spare.move.readyAt.IsZero() && !m.own.leaving.hasBegun() {
		return m.spare.move.readyAt
	}
	return m.merges.summary.PongAt[side]
}

// askEarly sends a PING if a main line is silent for unusually long, or if a decision needs a PONG.
func (m *Machine) askEarly() {
	hasAlwaysOnSpare := m.facts.HasAlways && m.spare.isOpen()
	hasUseForDoubt := [...]bool{
		merge.Own:   m.facts.HasOnDoubt || hasAlwaysOnSpare,
		merge.Spare: m.merges.summary.IsSpareMain && m.works(merge.Own),
	}
	for _, side := range sides {
		l := &m.facts.Lines[side]
		pongAt := m.pongAt(side)
		if !m.works(side) || !l.Doubt.Asked.IsZero() {
			continue
		}
		var silentAt time.Time
		if hasUseForDoubt[side] {
			silentAt = l.Doubt.PingAt()
		}
		isLastPongOld := l.Answered.Before(pongAt) || m.now.Sub(l.Answered) >= minPingInterval
		isPongDue := m.dueOrWake(pongAt)
		needsPong := isPongDue && isLastPongOld
		switch {
		case needsPong, moment.IsDue(silentAt, m.now):
			l.Doubt.Asked = m.now
			m.wakeAt(l.Doubt.At(liveness.DoubtWithSecond))
			m.do(Action{Kind: Ping, Side: side})
		case !silentAt.IsZero():
			m.do(Action{Kind: AwaitSilence, Side: side, At: silentAt})
		}
	}
}

// compare starts a comparison if one is due.
func (m *Machine) compare(scope merge.Scope) {
	r := merge.Round{Scope: scope, HasSpare: m.spare.isOpen() && !m.spare.hasOldLogin}
	if m.spare.isOpen() {
		r.InDoubt[merge.Own] = !m.works(merge.Own) || m.lateOrWake(merge.Own)
		// If the host adopts, the spare is never a main line.
		r.InDoubt[merge.Spare] = !m.cfg.Adopts && m.lateOrWake(merge.Spare)
	}
	r.IsOwnLost = !m.cfg.Adopts && scope != merge.NoScope && !m.works(merge.Own)
	if !m.merges.isRunning && m.dueOrWake(m.compareAt(r)) {
		m.startComparison(r)
	}
}

// compareAt returns when the next comparison is due, or the zero time.
func (m *Machine) compareAt(r merge.Round) time.Time {
	c := &m.merges
	// The pause grows with the work. Its limit is the interval of the regular comparisons.
	pause := max(liveness.PollInterval, time.Duration(c.summary.Awake)*compareCost)
	soon := c.ended.Add(min(pause, merge.Overlap))
	needsNewResult := c.isOutdated && r != merge.Round{}
	awaitsSpare := r.Scope != merge.NoScope && !r.HasSpare
	switch {
	case r != c.round, m.facts.IsFull, needsNewResult:
		return m.now
	case m.facts.HasNews, m.hasAwaitedPong(merge.Own), m.hasAwaitedPong(merge.Spare):
		return soon
	case c.isAwake, r.Scope == merge.LeaveScope, awaitsSpare:
		at := moment.First(c.summary.DueAt, c.began.Add(merge.Overlap))
		forcedAt := m.spare.move.since.Add(settleTime) // only a comparison can force the move
		if forcedAt.After(c.ended) {
			at = moment.Min(at, forcedAt)
		}
		return moment.Max(soon, at)
	}
	return time.Time{}
}

func (m *Machine) hasAwaitedPong(side merge.Side) bool {
	hasNewPong := m.facts.Lines[side].Answered.After(m.merges.answered[side])
	return m.works(side) && hasNewPong && moment.IsDue(m.pongAt(side), m.now)
}

func (m *Machine) startComparison(r merge.Round) {
	c := &m.merges
	c.round = r
	c.began = m.now
	c.isRunning = true
	c.isOutdated = false
	for _, side := range sides {
		c.answered[side] = m.facts.Lines[side].Answered
	}
	m.do(Action{Kind: Compare, Round: r})
}
