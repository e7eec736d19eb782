package lines

//vigil:pure

import (
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
	"vigil/internal/failover/search"
)

// spareLine is the connection to another server. The zero value is no line.
type spareLine struct {
	since time.Time
	move  move
	// hasOldLogin is set when a client library must dial again. Its new login may have other
	// permissions, or belong to another account. So this line stays only until the next own line is
	// in step.
	hasOldLogin   bool
	handoverSince time.Time // since when that own line answers, or zero
}

func (s spareLine) isOpen() bool { return !s.since.IsZero() }

// need has the reasons for which a spare line stays for a while.
type need struct {
	falseDoubts  liveness.FalseDoubts
	hasDoubt     bool      // at the last Step
	neededAlways bool      // at the last Step
	doubtedAt    time.Time // the last moment of a doubt; zero when its line is not needed any more
	alwaysAt     time.Time // the last moment with a subscription with Always
}

// searchState describes the search from Search until StopSearch.
type searchState struct {
	since     time.Time // zero without a search
	reason    search.Reason
	isRunning bool // it has no result yet
}

// provideSpare searches for a spare line or a candidate, or closes a line that is not needed. It
// returns the scope of the spare line.
func (m *Machine) provideSpare() merge.Scope {
	scope := m.updateScope()
	if m.spare.isOpen() && scope == merge.NoScope && !m.isStale() {
		m.closeSpare(spareUnneeded)
	}
	request, isNeeded := m.neededSearch(scope)
	needsCandidate := !m.cfg.Adopts && m.isLost()
	switch {
	case m.spare.isOpen() && !needsCandidate:
	case !isNeeded:
		m.stopSearch()
	case !m.candidate.isOpen() && m.own.replacement == nil:
		m.startSearch(request)
	}
	needsPeer := scope < merge.LeaveScope && !m.spare.hasOldLogin
	if m.spare.isOpen() && needsPeer && !m.hasPeer() {
		return merge.NoScope // it gets the subscriptions when the stale line is closed
	}
	return scope
}

// updateScope updates need, and returns the subscriptions that a spare line should have.
func (m *Machine) updateScope() merge.Scope {
	n := &m.need
	f := &m.facts
	hasDoubt := f.NeedsSpareOnDoubt && m.inDoubtOrWake()
	if hasDoubt || n.hasDoubt {
		n.doubtedAt = m.now
	}
	if f.NeedsSpareAlways || n.neededAlways {
		n.alwaysAt = m.now
	}
	n.hasDoubt = hasDoubt
	n.neededAlways = f.NeedsSpareAlways
	if !hasDoubt && !n.doubtedAt.IsZero() && !m.lingersOrWake(n.doubtedAt) {
		n.doubtedAt = time.Time{}
		n.falseDoubts.Add(m.now)
	}
	switch {
	case m.mustMove():
		return merge.LeaveScope
	case !n.doubtedAt.IsZero():
		return merge.DoubtScope
	case f.NeedsSpareAlways, m.lingersOrWake(n.alwaysAt):
		// The line stays between short subscriptions, so that they do not cost a login each.
		return merge.AlwaysScope
	case m.isSearchingForAlways() && !m.dueOrWake(n.alwaysAt.Add(settleTime)):
		return merge.AlwaysScope // the search stays, too
	}
	return merge.NoScope
}

// lingersOrWake reports whether there is a spare line that stays, although it was last needed at
// the given time.
func (m *Machine) lingersOrWake(neededAt time.Time) bool {
	return m.spare.isOpen() && !m.dueOrWake(neededAt.Add(settleTime))
}

func (m *Machine) hasPeer() bool {
	return m.facts.Lines[merge.Spare].Server.IsPeerOf(m.facts.Lines[merge.Own].Server)
}

// inDoubtOrWake reports whether the own line is stale, or late with a PONG after messages flowed.
func (m *Machine) inDoubtOrWake() bool {
	if m.isStale() {
		return true
	}
	doubt := m.facts.Lines[merge.Own].Doubt
	return doubt.WasFlowing() && m.dueOrWake(doubt.At(m.need.falseDoubts.Wait(m.now)))
}

func (m *Machine) isSearchingForAlways() bool { return m.search.reason == search.ForAlways }

func (m *Machine) neededSearch(scope merge.Scope) (r search.Request, isNeeded bool) {
	switch {
	case m.own.state != open:
		return r, false
	case m.isStale():
		return search.Request{Reason: search.ForLoss}, !m.facts.IsEnding
	case m.mustMove():
		return search.Request{Reason: search.ForMove, ShortLived: m.shortLived}, true
	case scope == merge.DoubtScope:
		return search.Request{Reason: search.ForDoubt, NeedsSlot: !m.facts.NeedsSpareAlways}, true
	}
	// Only a driver that adopts has a use for a line without subscriptions. For the others, a short
	// one is not worth a login.
	isWorthLogin := m.cfg.Adopts || m.merges.summary.Waiting > 0 || m.isSearchingForAlways()
	isNeeded = scope == merge.AlwaysScope && isWorthLogin
	return search.Request{Reason: search.ForAlways, ShortLived: m.shortLived}, isNeeded
}

// startSearch makes sure that a search runs. One for another reason ends: it may be in a long wait.
func (m *Machine) startSearch(r search.Request) {
	if m.search.reason != r.Reason {
		m.stopSearch()
	}
	if !m.search.isRunning {
		m.search = searchState{since: m.now, reason: r.Reason, isRunning: true}
		m.do(Action{Kind: Search, Request: r})
	}
}

func (m *Machine) stopSearch() {
	if !m.search.since.IsZero() {
		m.search = searchState{}
		m.do(Action{Kind: StopSearch})
	}
}

func (m *Machine) recordFound(e Event) {
	m.search.isRunning = false
	if !m.cfg.Adopts && m.search.reason != search.ForAlways {
		m.candidate = candidate{e.Server, e.At}
		m.forgetWaitAfterAnotherCut()
		return
	}
	m.setSpare(spareLine{since: e.At})
	if !e.CutOffSince.IsZero() {
		m.stopSearch()
		m.spare.move = move{behindSince: e.CutOffSince, isCutOff: true}
	}
}

func (m *Machine) setSpare(s spareLine) {
	m.spare = s
	m.merges.summary = merge.Summary{}
	// A line that a driver adopts right away has nothing to compare.
	m.merges.isOutdated = !m.cfg.Adopts || m.own.state != absent
	if m.cfg.Adopts {
		m.own.replacement = nil
	}
}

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

// askEarly sends a PING if a main line is silent for unusually long, or if a decision needs a PONG.
func (m *Machine) askEarly() {
	hasAlwaysOnSpare := m.facts.NeedsSpareAlways && m.spare.isOpen()
	hasUseForDoubt := [...]bool{
		merge.Own:   m.facts.NeedsSpareOnDoubt || hasAlwaysOnSpare,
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
		// If the driver adopts, the spare is never a main line.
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
	case m.facts.HasSubscriptionChanged, m.hasAwaitedPong(merge.Own), m.hasAwaitedPong(merge.Spare):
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

func (c *merges) record(e Event, now time.Time) {
	c.ended = now
	c.isRunning = false
	c.isAwake = e.Summary.Awake > 0 || e.IsWaiting
	if !c.isOutdated {
		c.summary = e.Summary
	}
}

// dropUselessSpare closes a spare line that has failed, or that cannot replace the own line any
// more.
func (m *Machine) dropUselessSpare() {
	own := m.facts.Lines[merge.Own]
	spare := m.facts.Lines[merge.Spare]
	isOwnEnding := m.own.state != open || m.own.leaving.hasBegun()
	hasLatestMessages := m.cfg.Adopts && isOwnEnding
	isSuitable := m.spare.hasOldLogin || spare.Server.CanReplace(own.Server, m.isLost())
	// Without the own line, only the spare has the latest messages, and its server may continue.
	mayHaveMore := spare.MayRevive && m.isLost()
	hasFailed := spare.HasFailed && !mayHaveMore
	isUseless := hasFailed || !isSuitable
	if m.spare.isOpen() && !hasLatestMessages && isUseless {
		m.closeSpare(spareFailed)
	}
}

// spareEnd is the reason for closeSpare.
type spareEnd uint8

const (
	spareUnneeded spareEnd = iota
	spareFailed            // its server should be tried late
)

// closeSpare closes the spare line. After an early failure its search continues, so that the waits
// grow.
func (m *Machine) closeSpare(why spareEnd) {
	m.recordSilentSpare()
	m.do(Action{Kind: CloseSpare, HasFailed: why == spareFailed})
	if m.search.reason == search.ForAlways && m.now.Sub(m.spare.since) >= minLasting {
		m.stopSearch()
	}
	m.setSpare(spareLine{})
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
