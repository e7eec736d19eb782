package lines

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

type ownState uint8

const (
	absent    ownState = iota
	open               // it may be stale
	closing            // from CloseOwn until Ended
	promoting          // from Promote until Opened or Ended
)

// ownLine is the connection on which the program publishes.
//
// These hold in each state:
//
//	absent     There is an outage, except before the first line. After Ended, the fields still
//	           describe the old line: replaceOwn needs leaving.hadAll.
//	open       since is set. The line is stale if there is an outage. Otherwise, replacement,
//	           recheck, dials and pause are zero. After leaving has begun, Stale closes the line.
//	closing    The fields stay as they were. Ended begins the outage, if Stale has not.
//	promoting  The driver adopts, and there is an outage. Only lameDuckSince may be set.
//
// Opened resets all fields.
type ownLine struct {
	state     ownState
	since     time.Time        // of Opened
	leaveLoss *connection.Loss // of the last Leave, or nil
	leaving   leaving          // zero until Left
	// replacement decides when to close a stale line. It is nil until a server has answered.
	replacement *liveness.Replacement
	recheck     recheck
	dials       dials
	pause       pause

	hasWaitedTwice bool      // forgetWaitAfterAnotherCut has restarted the wait
	waitReportedAt time.Time // of the last ReportWait, or zero
	lameDuckSince  time.Time // when its server announced lame duck mode, or zero
}

func (m *Machine) recordOpened(e Event) {
	if m.isLost() {
		m.shortLived++
		o := m.outage.end(e.At, e.Gap)
		answeredAt := moment.First(m.outage.spareSince, e.At)
		o.RoutesBackAt = m.silent.RoutesBackAt(m.facts.Lines[merge.Own].Server.ID, answeredAt)
		m.resume(o)
	}
	m.own = ownLine{state: open, since: m.now}
	m.need = need{}
	m.merges.isOutdated = true
	m.merges.summary.Waiting = 0 // they are new at this server
}

func (m *Machine) recordStale(e Event) {
	switch {
	case m.own.state != open:
	case m.own.leaving.hasBegun():
		m.closeOwn(e.Loss)
	default:
		m.lose(e)
	}
}

func (m *Machine) recordAlive() {
	if !m.isStale() {
		return
	}
	m.own.replacement, m.own.hasWaitedTwice = nil, false
	m.own.recheck = recheck{}
	m.own.pause = pause{}
	m.reportDialResult(failover.NoResult)
	m.own.dials = dials{}
	m.closeCandidate()
	m.resume(liveness.Outage{
		Cause:     m.outage.loss.Cause,
		From:      m.outage.from,
		To:        m.now,
		IsRevived: true,
		IsCovered: m.spareHasAll(),
	})
}

func (m *Machine) recordEnded(e Event) {
	if m.own.state == promoting {
		m.outage.recordFailedSpare(e.DeafFrom, e.Gap)
		m.own = ownLine{}
		return
	}
	m.lose(e)
	m.outage.hasLeft = m.own.leaving.hasBegun() && e.Loss == m.own.leaveLoss
	m.own.state = absent
	m.candidate = candidate{} // the client library may use the candidate's connection
	m.spare.hasOldLogin = m.spare.isOpen() && !m.cfg.Adopts
	m.spare.handoverSince = time.Time{}
	m.merges.isOutdated = true
}

// lose begins an outage, unless one has begun.
func (m *Machine) lose(e Event) {
	if m.isLost() {
		return
	}
	m.outage = outageState{loss: e.Loss, since: m.now, from: e.DeafFrom}
	if !m.cfg.Adopts {
		// The subscriptions that the driver does not know may have lacked messages, too.
		m.outage.from, _ = widen(e.DeafFrom, m.merges.summary.BehindSince)
	}
	m.recordSilentOwn()
	beginning := liveness.Outage{Cause: e.Loss.Cause, From: m.outage.from}
	m.do(Action{Kind: ReportLost, Loss: e.Loss, Outage: beginning})
}

func (m *Machine) resume(o liveness.Outage) {
	m.stopSearch()
	m.do(Action{Kind: ReportResumed, Loss: m.outage.loss, Outage: o})
	m.outage = outageState{}
}

// endOwn closes the own line, if it is time.
func (m *Machine) endOwn() {
	switch {
	case m.own.leaving.hasBegun():
		loss := m.own.leaving.check(m.facts, m.cfg.LeaveTimeout, m.now)
		if loss != nil {
			m.closeOwn(loss)
		}
		m.wakeAt(m.own.leaving.checkedAt.Add(m.cfg.LeaveTimeout))
	case m.isStale() && m.givenUpOrWake():
		m.closeOwn(m.outage.loss)
	case m.isStale():
		m.endStale()
	}
}

func (m *Machine) closeOwn(loss *connection.Loss) {
	m.own.state = closing
	m.do(Action{Kind: CloseOwn, Loss: loss})
}

// replaceOwn gives a driver that adopts its next own line.
func (m *Machine) replaceOwn() {
	switch {
	case !m.isLost(), m.merges.isRunning:
	case m.spare.isOpen() && m.merges.isOutdated:
		m.startComparison(m.merges.round)
	case m.spare.isOpen():
		m.outage.recordSpare(m.merges.summary, m.spare.move.behindSince, m.own.leaving.hadAll)
		m.outage.spareSince = m.spare.since
		m.own = ownLine{state: promoting}
		m.spare = spareLine{}
		m.merges.summary = merge.Summary{}
		m.do(Action{Kind: Promote})
	case m.givenUpOrWake():
		m.stopSearch()
		m.do(Action{Kind: GiveUp})
	default:
		m.startSearch(search.Request{Reason: search.ForLoss, ShortLived: m.shortLived})
	}
}

// candidate is a server that has answered, for a driver that does not adopt. The zero value is none.
type candidate struct {
	server     Server
	answeredAt time.Time
}

func (c candidate) isOpen() bool { return !c.answeredAt.IsZero() }

func (m *Machine) closeCandidate() {
	if m.candidate.isOpen() {
		m.candidate = candidate{}
		m.do(Action{Kind: CloseCandidate})
	}
}

// givenUpOrWake reports whether the outage has lasted for Config.GiveUpAfter.
func (m *Machine) givenUpOrWake() bool {
	return m.cfg.GiveUpAfter > 0 && m.dueOrWake(m.outage.since.Add(m.cfg.GiveUpAfter))
}

func (m *Machine) isLost() bool  { return m.outage.loss != nil }
func (m *Machine) isStale() bool { return m.own.state == open && m.isLost() }

// spareHasAll reports whether the own line is not needed for any message. Only a driver that adopts
// can know that.
func (m *Machine) spareHasAll() bool {
	coversAll := m.merges.summary.Subscribed > 0 && m.merges.summary.HasAll()
	return m.cfg.Adopts && m.spare.isOpen() && coversAll
}

// doesSpareAnswer reports whether the spare line has answered a PING since the own line has become
// silent, and is not late with the next PONG. Both servers may have failed, and a paused one still
// has the messages.
func (m *Machine) doesSpareAnswer() bool {
	spare := m.facts.Lines[merge.Spare]
	isLate := !spare.Doubt.Asked.IsZero() && m.now.Sub(spare.Doubt.Asked) > merge.Overlap
	return spare.Answered.After(m.outage.loss.Evidence.LastHeard) && !isLate
}
