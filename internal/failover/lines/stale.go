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

// endStale keeps a stale line until a better one works: its server may still send what it has
// queued. While no server answers, no timer ends the line. endStale closes it in two cases:
//
//   - A server has answered, and the wait for the old line is over. This is the case after a crash.
//   - The spare line answers, and has all messages.
func (m *Machine) endStale() {
	if m.facts.Lines[merge.Own].Server.Cluster != "" {
		// Another server will answer soon, and must not wait for the recheck.
		m.beginRecheckOrWake()
	}
	m.searchAfterAnotherCut()
	m.updateReplacement()
	m.updateDials()
	m.updatePause()
	r := m.own.replacement
	if r != nil {
		r.IsIdle = m.facts.IsIdle
		m.wakeAt(m.now.Add(liveness.NextPoll(m.now.Sub(r.Answered)))) // the facts below change without an event
	}
	awaitsComparison := m.cfg.Adopts && m.merges.isRunning
	// If the line counted as alive, the held messages would go to a dead server.
	hidesDeadServer := r != nil && r.IsBalanced && m.facts.HasOnlyOldData
	acksProveNothing := r != nil && r.IsBalanced && m.isOnlyAcknowledged()
	isRecovering := m.facts.IsRecovering && !hidesDeadServer && !acksProveNothing
	if isRecovering || m.facts.IsEnding || awaitsComparison {
		return
	}
	isDue := hidesDeadServer || r != nil && r.Due(m.now, m.facts.TCP, m.own.dials.reported)
	hasNextServer := m.cfg.Adopts || m.candidate.isOpen()
	isReplaced := isDue && hasNextServer
	isNeedless := m.spareHasAll() && m.doesSpareAnswer() && !m.own.recheck.isBack()
	switch {
	case isReplaced, isNeedless:
		mustWait := m.recheckOrWake()
		if !mustWait {
			m.closeStaleOrWake()
		}
	case isDue && !m.search.isRunning: // the server answered too long ago
		m.stopSearch()
		m.startSearch(search.Request{Reason: search.ForLoss})
	case r != nil && !isDue:
		m.reportWait(r)
	}
}

// reportWait reports the beginning of a wait for the messages of a network outage. If the new
// connection fails meanwhile, the search reports that, and the next answer is news again.
func (m *Machine) reportWait(r *liveness.Replacement) {
	until, waitsInFull := r.WaitsInFull()
	m.wakeAt(until)
	isNews := m.own.waitReportedAt.Before(moment.Max(r.Answered, m.spare.since))
	hasAnswer := m.spare.isOpen() || m.candidate.isOpen()
	if waitsInFull && hasAnswer && isNews {
		m.own.waitReportedAt = m.now
		if m.own.pause == (pause{}) { // otherwise updatePause has started the keep-alives
			m.do(Action{Kind: KeepAlive, Loss: m.outage.loss})
		}
		m.do(Action{Kind: ReportWait, At: until})
	}
}

// updateReplacement passes the server that has answered to the replacement. The default wait
// counts from the first answer.
func (m *Machine) updateReplacement() {
	if m.candidate.isOpen() && m.now.Sub(m.candidate.answeredAt) >= CandidateLife {
		m.closeCandidate()
	}
	answer := m.candidate
	loss := m.outage.loss
	if m.cfg.Adopts {
		answer = candidate{m.facts.Lines[merge.Spare].Server, m.spare.since}
	}
	if m.own.recheck.isBack() {
		answer = candidate{m.facts.Lines[merge.Own].Server, m.own.recheck.backAt}
	}
	if !answer.isOpen() {
		return
	}
	if m.own.replacement == nil {
		silentSince := loss.Evidence.LastHeard
		if loss.Cause == connection.CauseUnheard { // data still arrived, but no PONG
			silentSince = m.outage.from
		}
		m.own.replacement = &liveness.Replacement{
			Old:         m.facts.Lines[merge.Own].Server.ServerID,
			Loss:        loss,
			SilentSince: silentSince,
			Answered:    moment.Max(answer.answeredAt, loss.At), // a spare may precede the loss
			PausedWait:  m.facts.PausedWait,
			NeedsQueued: m.facts.NeedsQueued,
		}
	}
	m.own.replacement.New = answer.server.ServerID
	m.own.replacement.IsOrphaned = m.facts.IsOrphaned
	m.own.replacement.IsBalanced = m.balancerMayHaveChosen(m.own.replacement)
}

// balancerMayHaveChosen reports whether a load balancer may have chosen the new server after an outage of our
// own network. A recheck cannot choose its server there, so only the stale line can show whether the
// old one runs. An early answer rules that outage out, and a dead server is then left at once.
func (m *Machine) balancerMayHaveChosen(r *liveness.Replacement) bool {
	isCluster := m.facts.Lines[merge.Own].Server.Cluster != ""
	sharesAddress := r.New.Address == r.Old.Address || m.own.recheck.reachedOther
	isCut := r.Loss.Cause == connection.CauseHostGone
	isLate := r.Answered.Sub(r.Loss.At) > m.recheckTimeout()
	return isCluster && sharesAddress && isCut && isLate && !r.Old.IsSame(r.New)
}

// isOnlyAcknowledged reports whether the stale line has brought no data, and has no backlog to upload. A
// balancer acknowledges a steady flow also for a dead server, so that must not prolong the wait.
func (m *Machine) isOnlyAcknowledged() bool {
	tcp := m.facts.TCP
	hasNoData := tcp.Known && tcp.SinceData > m.now.Sub(m.outage.loss.At) && !m.facts.HasUnreadData
	return hasNoData && tcp.Unsent == 0
}

// searchAfterAnotherCut ends the wait for a line that had survived a cut, and is cut off again. Its
// server may be gone now, and another one may answer. A driver that adopts sees that on its spare line.
func (m *Machine) searchAfterAnotherCut() {
	if r := m.own.replacement; r != nil && !m.cfg.Adopts && r.IsCutOffAgain(m.facts.TCP) {
		m.own.replacement = nil
		m.own.recheck.backAt = time.Time{} // recheckOrWake dials again when another server has answered
		m.closeCandidate()
		m.stopSearch()
		m.startSearch(search.Request{Reason: search.ForLoss})
	}
}

// forgetWaitAfterAnotherCut is called for a new candidate. After a long search, the network was
// probably down again, so the line's silence shows nothing. That counts once: each login may be slow.
func (m *Machine) forgetWaitAfterAnotherCut() {
	r := m.own.replacement
	isAfterCut := r != nil && r.Old.IsSame(r.New) && r.Loss.Cause == connection.CauseHostGone
	if isAfterCut && m.now.Sub(m.search.since) > minLasting && !m.own.hasWaitedTwice {
		m.own.replacement, m.own.hasWaitedTwice = nil, true
	}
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
		m.dialOwnServer(m.recheckTimeout())
	}
	m.wakeAt(d.lastUntil)
	if !d.IsDialing() && !m.now.Before(d.lastUntil) {
		m.closeOwn(m.outage.loss)
	}
}

// RecheckWait returns DriverFacts.RecheckWait for a line whose round trip without load is rtt. An INFO
// needs two round trips, or three if TLS comes first. A login at another server takes about as
// long, and runs at the same time.
func RecheckWait(rtt time.Duration) time.Duration { return failover.AcceptWait(rtt) + rtt }

// maxLateAnswer is how long a recheck continues after RecheckWait. The driver does not wait for that.
// But on a busy machine all servers answer late, and the old one may still be the first.
const maxLateAnswer = 500 * time.Millisecond

func (m *Machine) recheckTimeout() time.Duration { return m.facts.RecheckWait + maxLateAnswer }

// shortCut is the length up to which a cut should cost a publisher nothing. The rest of the 2 s in
// which a dead server must be replaced is for the recheck and the login.
const shortCut = 1500 * time.Millisecond

// recheck finds out whether the server of a stale line is still away, before the driver leaves it.
//
// The line itself does not show that a cut is over: TCP doubles its wait after each failed attempt,
// so its next one may come a second later. Leaving would cost the messages that both kernels still
// have. So the driver dials that server again.
type recheck struct {
	deadline time.Time // zero until the driver has dialled
	backAt   time.Time // when the same process has answered; or zero

	reachedOther bool // another process has answered at the old address
}

func (r recheck) isBack() bool { return !r.backAt.IsZero() }

// endedBefore reports whether the dial had timed out before t. It is also true if there was no dial.
func (r recheck) endedBefore(t time.Time) bool { return t.After(r.deadline.Add(maxLateAnswer)) }

// beginRecheckOrWake dials the old server, unless a recheck has begun already. It reports whether it
// is still too early for the dial.
func (m *Machine) beginRecheckOrWake() (isEarly bool) {
	c := &m.own.recheck
	if !c.deadline.IsZero() || !m.needsRecheck() || m.facts.RecheckWait == 0 {
		return false
	}
	if at := recheckTime(m.outage.loss); m.now.Before(at) {
		m.wakeAt(at)
		return true
	}
	c.deadline = m.now.Add(m.facts.RecheckWait)
	m.dialOwnServer(m.recheckTimeout())
	return false
}

// recheckOrWake is called when the stale line could be closed. It begins the recheck if one is
// needed, and reports whether the close must wait.
func (m *Machine) recheckOrWake() bool {
	if r := m.own.replacement; r != nil {
		hasAnswerFromThere := r.New.Address == r.Old.Address || r.New.ID == r.Old.ID
		if hasAnswerFromThere {
			return false
		}
		if m.own.recheck.endedBefore(r.Answered) {
			// No server answered during that dial, so our own network may have been down. Dial again.
			m.own.recheck = recheck{}
		}
	}
	isEarly := m.beginRecheckOrWake()
	if isEarly {
		return true
	}
	deadline := m.own.recheck.deadline
	return !deadline.IsZero() && !m.dueOrWake(deadline)
}

// needsRecheck reports whether the driver might close a line that only waits for TCP's next attempt.
func (m *Machine) needsRecheck() bool {
	switch m.outage.loss.Cause {
	case connection.CauseHostGone, connection.CauseUnheard,
		connection.CauseStalled, connection.CauseStale:
		return true
	case connection.CauseFrozen:
		// Just after a cut, the server's kernel can acknowledge the PINGs before it sends its own
		// data again. That looks like a pause. PausedWait gives it the time, unless the driver does
		// not wait, or a spare line with all messages ends that wait.
		return m.facts.PausedWait.Length == 0 || m.spareHasAll()
	}
	return false
}

func (m *Machine) recordRechecked(e Event) {
	isCurrent := m.isStale() && e.Loss == m.outage.loss
	isSameProcess := e.Server.ID != "" && e.Server.ID == m.facts.Lines[merge.Own].Server.ID
	if isCurrent && e.Server.ID != "" {
		m.own.dials.hasAnswer = true
		m.own.recheck.reachedOther = !isSameProcess
	}
	if isCurrent && isSameProcess {
		m.own.recheck.backAt = m.now
		m.own.replacement = nil // the wait for TCP begins now
	}
}

// recheckTime returns when to dial the server of a line that is stale with loss.
//
// A publisher receives nothing but PONGs, so almost half of its silence can be from before the cut.
// The acknowledgements of its messages show when the cut has really begun.
func recheckTime(loss *connection.Loss) time.Time {
	isCut := loss.Cause == connection.CauseHostGone || loss.Cause == connection.CauseUnheard
	if !isCut || !loss.TCP.Known || loss.Evidence.Probes == 0 {
		return loss.At
	}
	// A faster heartbeat must keep its bound. The silence is longer than that after an upload, but
	// the PINGs take about half of it.
	pinging := loss.At.Sub(loss.Evidence.FirstProbe)
	bound := min(loss.Evidence.Silence, 2*pinging)
	lastAck := loss.At.Add(-loss.TCP.SinceAck)
	silentSince := moment.First(lastAck, loss.Evidence.FirstProbe) // a pause can precede the cut
	return silentSince.Add(min(shortCut, bound))
}

// maxAcceptAge is how old the last accepted connection may be when a line gets a half-close.
const maxAcceptAge = time.Second

// dials recognises a paused server from new connections. It is zero without DriverFacts.NeedsDials.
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

// pausePollInterval is how often the machine checks that a paused server is still acknowledging.
const pausePollInterval = 250 * time.Millisecond

// pause has the decisions about a stale line whose server is paused. It is zero for other lines.
type pause struct {
	isAwaited bool // during a PausedWait that the user has set
	// pace limits the attempts. The server has one in its queue, and more would add to its work.
	pace search.Pace
}

// updatePause decides about a stale line whose server may be paused.
func (m *Machine) updatePause() {
	before := m.own.pause
	server := m.facts.Lines[merge.Own].Server
	m.own.pause = pause{}
	if liveness.MayBePaused(m.outage.loss, m.facts.TCP, m.own.dials.reported) {
		m.own.pause = pauseOf(&m.facts, server, m.now.Sub(m.outage.since))
	}
	if m.own.pause == (pause{}) {
		return
	}
	if before == (pause{}) {
		m.do(Action{Kind: KeepAlive, Loss: m.outage.loss})
	}
	m.wakeAt(m.now.Add(pausePollInterval))
}

// pauseOf returns the decisions for a stale line whose server may be paused.
func pauseOf(f *DriverFacts, own Server, staleFor time.Duration) pause {
	wait := f.PausedWait
	if wait.Length == 0 {
		return pause{}
	}
	p := pause{isAwaited: wait.IsSet && staleFor < wait.Length}
	// The address may be a load balancer, where only the next attempt reaches a working server.
	isSingle := own.Cluster == ""
	wantsSpare := !isSingle && (f.NeedsSpareAlways || f.NeedsSpareOnDoubt)
	switch {
	case p.isAwaited && !wantsSpare: // the driver would not use that server yet
		p.pace = search.OneAtATime
	case isSingle: // it has no peer, but may get a successor
		p.pace = search.SlowPace
	}
	return p
}

// Pace returns search.Callbacks.Pace for the address of the own line.
func (m *Machine) Pace() search.Pace {
	if !m.isStale() {
		return search.NormalPace
	}
	return m.own.pause.pace
}
