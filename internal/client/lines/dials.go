package lines

//vigil:pure

import (
	"time"

	"vigil/internal/failover"
)

// maxAcceptAge is how old the last accepted connection may be when a line gets a half-close.
const maxAcceptAge = time.Second

// dials recognises a paused server from new connections. It is zero without Facts.NeedsDials.
//
// The search and the recheck make most of them anyway. The machine adds a Recheck only if their
// evidence is missing or old.
type dials struct {
	failover.Dials
	reported  failover.DialResult // by the last SetDialResult
	hasAnswer bool                // a server has answered a Recheck
	lastUntil time.Time           // when the wait for the INFO of the last dial ends, or zero
}

// usesDials is true with TCP_INFO only in a wait that the user has set. Dials then replace missing
// keep-alives, because a power loss would cost that whole wait.
func (m *Machine) usesDials() bool {
	f := &m.facts
	return f.NeedsDials && f.RecheckWait > 0 && (!f.TCP.Known || f.PausedWait.IsSet)
}

// updateDials updates the result for a stale line, and keeps its evidence recent.
func (m *Machine) updateDials() {
	if !m.usesDials() {
		return
	}
	if m.isPauseRuledOut() {
		m.reportDialResult(failover.NoResult)
		return
	}
	d := &m.own.dials
	d.Since = m.outage.loss.At
	d.Update(m.now, m.facts.AcceptedAt)
	m.reportDialResult(d.Result())
	if d.IsDue(m.now) {
		m.dialOwnServer(m.facts.RecheckWait + failover.DialTimeout)
	}
	if d.Result() != failover.NotAccepted {
		m.wakeAt(m.now.Add(pausePollInterval)) // a dial connects without an event
	}
}

// isPauseRuledOut reports whether a server has answered at the old address, so that the silence
// may have been a cut.
func (m *Machine) isPauseRuledOut() bool {
	r, isSet := m.own.replacement, m.facts.PausedWait.IsSet
	bySearch := r != nil && r.New.RulesOutPauseOf(r.Old, isSet)
	byRecheck := m.own.recheck.isBack() || m.own.dials.hasAnswer && !isSet
	return bySearch || byRecheck
}

func (m *Machine) reportDialResult(r failover.DialResult) {
	if m.own.dials.reported != r {
		m.own.dials.reported = r
		m.do(Action{Kind: SetDialResult, Dial: r})
	}
}

func (m *Machine) dialOwnServer(timeout time.Duration) {
	if m.usesDials() {
		m.own.dials.Begin(m.now, timeout)
	}
	m.do(Action{Kind: Recheck, Loss: m.outage.loss, At: m.now.Add(timeout)})
}

// closeStaleOrWake closes the stale line. If only an old dial shows a pause, it dials once more
// first. A cut may have followed, and after a half-close old messages would arrive after new ones.
func (m *Machine) closeStaleOrWake() {
	d := &m.own.dials
	if d.reported != failover.Accepted {
		m.closeOwn(m.outage.loss)
		return
	}
	if d.lastUntil.IsZero() && m.now.Sub(m.facts.AcceptedAt) > maxAcceptAge {
		d.lastUntil = m.now.Add(m.facts.RecheckWait)
		m.dialOwnServer(m.facts.RecheckWait + maxLateAnswer)
	}
	m.wakeAt(d.lastUntil)
	if !d.IsDialing() && !m.now.Before(d.lastUntil) {
		m.closeOwn(m.outage.loss)
	}
}
