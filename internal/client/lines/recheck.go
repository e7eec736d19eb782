package lines

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/merge"
)

// RecheckWait returns Facts.RecheckWait for a line whose round trip without load is rtt. An INFO
// needs two round trips, or three if TLS comes first. A login at another server takes about as
// long, and runs at the same time.
func RecheckWait(rtt time.Duration) time.Duration { return 50*time.Millisecond + 3*rtt }

// maxLateAnswer is how long a recheck continues after RecheckWait. The host does not wait for that.
// But on a busy machine all servers answer late, and the old one may still be the first.
const maxLateAnswer = 500 * time.Millisecond

// recheck finds out whether the server of a stale line is still away, before the host leaves it.
//
// The line itself does not show that a cut is over: TCP doubles its wait after each failed attempt,
// so its next one may come a second later. Leaving would cost the messages that both kernels still
// have. So the host dials that server again.
type recheck struct {
	deadline time.Time // zero until the host has dialled
	backAt   time.Time // when the same process has answered; or zero
}

func (r recheck) isBack() bool { return !r.backAt.IsZero() }

func (m *Machine) recordRechecked(e Event) {
	isCurrent := m.isStale() && e.Loss == m.outage.loss
	isSameProcess := e.Server.ID != "" && e.Server.ID == m.facts.Lines[merge.Own].Server.ID
	if isCurrent && isSameProcess {
		m.own.recheck.backAt = m.now
		m.own.replacement = nil // the wait for TCP begins now
	}
}

// beginRecheck dials the old server, once for each loss.
func (m *Machine) beginRecheck() {
	c := &m.own.recheck
	if c.deadline.IsZero() && m.needsRecheck() && m.facts.RecheckWait > 0 {
		c.deadline = m.now.Add(m.facts.RecheckWait)
		m.do(Action{Kind: Recheck, Loss: m.outage.loss, At: c.deadline.Add(maxLateAnswer)})
	}
}

// recheckOrWake is called when the stale line could be closed. It begins the recheck if one is
// needed, and reports whether the close must wait.
func (m *Machine) recheckOrWake() bool {
	if r := m.own.replacement; r != nil {
		hasAnswerFromThere := r.New.Address == r.Old.Address || r.New.ID == r.Old.ID
		if hasAnswerFromThere {
			return false
		}
	}
	m.beginRecheck()
	deadline := m.own.recheck.deadline
	return !deadline.IsZero() && !m.dueOrWake(deadline)
}

// needsRecheck reports whether the host might close a line that only waits for TCP's next attempt.
func (m *Machine) needsRecheck() bool {
	switch m.outage.loss.Cause {
	case connection.CauseHostGone, connection.CauseUnheard, connection.CauseStalled, connection.CauseStale:
		return true
	case connection.CauseFrozen:
		// Just after a cut, the server's kernel can acknowledge the PINGs before it sends its own
		// data again. That looks like a pause. PausedWait gives it the time, unless the host does not
		// wait, or a spare line with all messages ends that wait.
		return m.facts.PausedWait <= 0 || m.spareHasAll()
	}
	return false
}
