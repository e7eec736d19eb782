package lines

//vigil:pure

import (
	"cmp"
	"errors"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/base/humantime"
	"vigil/internal/base/moment"
	"vigil/internal/failover/merge"
)

// The Err of a loss with connection.CauseNotDelivering.
var (
	errCutOff = errors.New("it cannot reach JetStream, but another server can; " +
		"a route of the cluster may be down")
	errTooManyHeld = errors.New("too many messages have arrived only from the second server")
)

// move is the change to the spare line, from a server that still answers. It ends with that line.
type move struct {
	// behindSince is when the first message that the own server lacks was due. It is zero in lame
	// duck mode.
	behindSince time.Time
	isCutOff    bool      // that server cannot reach JetStream
	since       time.Time // since when the spare line covers all subscriptions
	readyAt     time.Time // since when only a PONG of the spare line is missing, or zero
}

func (v move) loss() *connection.Loss {
	switch {
	case v.isCutOff:
		return &connection.Loss{Cause: connection.CauseNotDelivering, Err: errCutOff}
	case !v.behindSince.IsZero():
		return &connection.Loss{Cause: connection.CauseNotDelivering, Err: connection.ErrMainBehind}
	}
	return &connection.Loss{Cause: connection.CauseLameDuck}
}

func (m *Machine) mustMove() bool {
	isBehind := !m.spare.move.behindSince.IsZero()
	return m.facts.Lines[merge.Own].Server.InLameDuck || isBehind
}

// judge chooses between the two lines after a comparison.
func (m *Machine) judge() {
	sum := m.merges.summary
	round := m.merges.round
	switch {
	case m.cfg.Adopts && m.own.state != open:
	case sum.IsFull:
		m.freeMemory()
	case !m.works(merge.Own), m.own.leaving.hasBegun():
		m.spare.move.readyAt = time.Time{}
	case round.Scope == merge.LeaveScope:
		m.continueMove()
	case m.spare.hasOldLogin:
		m.handOver()
	case !sum.MayLeave || sum.MustStay:
	case m.cfg.Adopts:
		m.spare.move.behindSince = sum.BehindSince
	case round.InDoubt == [2]bool{}:
		m.forceLeave(move{behindSince: m.now}.loss())
	}
}

// freeMemory ends one line, because the merges are past a limit. That is the own line only if it
// would end anyway.
func (m *Machine) freeMemory() {
	wouldEnd := m.isStale() || m.mustMove()
	switch {
	case m.cfg.Adopts && wouldEnd:
		tooManyHeld := &connection.Loss{Cause: connection.CauseNotDelivering, Err: errTooManyHeld}
		m.closeOwn(cmp.Or(m.outage.loss, tooManyHeld))
	case m.own.state == absent: // the spare is the only line that works
		m.do(Action{Kind: Promote})
	default:
		m.closeSpare(spareFailed)
	}
}

// handOver closes a spare line with an old login as soon as the own line is in step with it.
func (m *Machine) handOver() {
	if m.merges.round.InDoubt[merge.Own] {
		return
	}
	m.spare.handoverSince = moment.First(m.spare.handoverSince, m.now)
	if !m.merges.summary.NeedsSpare || m.now.Sub(m.spare.handoverSince) >= settleTime {
		m.closeSpare(spareUnneeded)
	}
}

// continueMove leaves the own line when the lines are in step, or after settleTime.
func (m *Machine) continueMove() {
	v := &m.spare.move
	sum := m.merges.summary
	own := m.facts.Lines[merge.Own]
	v.since = moment.First(v.since, m.merges.began)
	canCompare := m.hasPeer() && !v.isCutOff
	isForced := m.now.Sub(v.since) >= settleTime
	if canCompare && sum.SecondLacks && m.awaitsRoutes() {
		v.readyAt = time.Time{}
		return
	}
	mustStay := sum.MustStay && !own.Server.InLameDuck
	isOwnBetter := sum.SecondLacks || mustStay
	if canCompare && isOwnBetter {
		m.closeSpare(spareFailed)
		return
	}
	// The next message shows whether the second server has the messages.
	lacksProof := canCompare && sum.Used > 0 && sum.Matched == 0
	// A server that is cut off would never get in step, so an overlap in time is enough.
	hasCutOffOverlap := v.isCutOff && own.Answered.Sub(sum.LastSubscribed) >= merge.Overlap
	isInStep := sum.Incomplete == 0 || hasCutOffOverlap
	mustWait := sum.Unconfirmed > 0 || lacksProof || !isInStep
	if mustWait && !isForced {
		v.readyAt = time.Time{}
		return
	}
	// The second server may have failed since its last PONG, and the own line still works.
	v.readyAt = moment.First(v.readyAt, m.now)
	switch {
	case m.facts.Lines[merge.Spare].Answered.Before(v.readyAt):
	case isForced:
		m.forceLeave(v.loss())
	default:
		m.leave(v.loss())
	}
}

// leave asks the driver to leave the own line. The driver may refuse if it has a new subscription.
func (m *Machine) leave(loss *connection.Loss) {
	m.own.leaveLoss = loss
	m.do(Action{Kind: Leave, Loss: loss})
}

// forceLeave is like leave, but the driver must not refuse.
func (m *Machine) forceLeave(loss *connection.Loss) {
	m.own.leaveLoss = loss
	m.do(Action{Kind: Leave, Loss: loss, IsForced: true})
}

// leaving is the wait for the PONG after the UNSUBs.
type leaving struct {
	began     time.Time
	checkedAt time.Time
	exchanged int64 // DriverFacts.Exchanged at checkedAt
	hadAll    bool  // at its beginning, the spare line had all subscriptions in step
}

func (l *leaving) hasBegun() bool { return !l.began.IsZero() }

// check returns a loss if nothing was exchanged for the time timeout.
func (l *leaving) check(f DriverFacts, timeout time.Duration, now time.Time) *connection.Loss {
	if now.Sub(l.checkedAt) < timeout {
		return nil
	}
	isStuck := f.Exchanged == l.exchanged && !f.IsBusy
	l.checkedAt = now
	l.exchanged = f.Exchanged
	waited := now.Sub(l.began)
	if isStuck || waited >= maxLeaving {
		err := fmt.Errorf("the client is leaving the server, which did not confirm UNSUB: "+
			"no PONG for %s", humantime.Text(waited))
		return &connection.Loss{Cause: connection.CauseTimeout, Err: err}
	}
	return nil
}
