package lines

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/merge"
)

// RecheckWait returns Facts.RecheckWait for a line whose round trip without load is rtt. An INFO needs two round trips, or
// three if TLS comes first. The wait must fit into the 200 ms between the default heartbeat's bound and 2 s.
func RecheckWait(rtt time.Duration) time.Duration { return 50*time.Millisecond + 3*rtt }

// recheck finds out whether the server of a stale line is still away, before the host leaves it.
//
// The line itself does not show that a cut is over: TCP doubles its wait after each failed attempt, so its next one may
// come a second later. Leaving would cost the messages that both kernels still have. So the host dials that server again.
type recheck struct {
	deadline time.Time // zero until the host has dialled
	backAt   time.Time // when the same process has answered; or zero
}

func (r recheck) isBack() bool { return !r.backAt.IsZero() }

func (m *Machine) recordRechecked(e Event) {
	isCurrent := m.isStale() && e.Loss == m.outage.loss
	if isCurrent && e.Server.ID != "" && e.Server.ID == m.facts.Lines[merge.Own].Server.ID {
		m.own.recheck.backAt = m.now
		m.own.replacement = nil // the wait for TCP begins now
	}
}

// awaitsRecheck is called when the stale line could be closed. It reports whether that must wait, and begins the recheck.
func (m *Machine) awaitsRecheck() bool {
	c, r := &m.own.recheck, m.own.replacement
	hasAnswerFromThere := r != nil && (r.New.Address == r.Old.Address || r.New.ID == r.Old.ID)
	if hasAnswerFromThere || !mayBeOver(m.outage.loss.Cause) || m.facts.RecheckWait == 0 {
		return false
	}
	if c.deadline.IsZero() {
		c.deadline = m.now.Add(m.facts.RecheckWait)
		m.do(Action{Kind: Recheck, Loss: m.outage.loss, At: c.deadline})
	}
	return !m.isDue(c.deadline)
}

// mayBeOver reports whether a line with this cause may only be waiting for TCP's next attempt.
func mayBeOver(cause connection.Cause) bool {
	return cause == connection.CauseHostGone || cause == connection.CauseUnheard || cause == connection.CauseStale
}
