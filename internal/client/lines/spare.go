package lines

//vigil:pure

import (
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/client/search"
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
	falseDoubts liveness.FalseDoubts
	hasDoubt    bool      // at the last Step
	hasAlways   bool      // at the last Step
	doubtedAt   time.Time // the last moment of a doubt; zero when its line is not needed any more
	alwaysAt    time.Time // the last moment with a subscription with Always
}

// searchState describes the search from Search until StopSearch.
type searchState struct {
	since     time.Time // zero without a search
	reason    search.Reason
	isRunning bool // it has no result yet
}

func (m *Machine) recordFound(e Event) {
	m.search.isRunning = false
	if !m.cfg.Adopts && m.search.reason != search.ForAlways {
		m.probe = probe{e.Server, e.At}
		const isStale = false // in a move, the own server still answers
		canReplace := e.Server.CanReplace(m.facts.Lines[merge.Own].Server, isStale)
		if m.search.reason == search.ForMove && !canReplace {
			m.closeProbe() // the search continues
		}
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
	// A line that a host adopts right away has nothing to compare.
	m.merges.isOutdated = !m.cfg.Adopts || m.own.state != absent
	if m.cfg.Adopts {
		m.own.replacement = nil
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

// provideSpare searches for a spare line or a probe, or closes a line that is not needed. It
// returns the scope of the spare line.
func (m *Machine) provideSpare() merge.Scope {
	scope := m.updateScope()
	if m.spare.isOpen() && scope == merge.NoScope && !m.isStale() {
		m.closeSpare(spareUnneeded)
	}
	request, isNeeded := m.neededSearch(scope)
	needsProbe := !m.cfg.Adopts && m.isLost()
	switch {
	case m.spare.isOpen() && !needsProbe:
	case !isNeeded:
		m.stopSearch()
	case !m.probe.isOpen() && m.own.replacement == nil:
		m.startSearch(request)
	}
	needsPeer := scope < merge.LeaveScope && !m.spare.hasOldLogin
	if m.spare.isOpen() && needsPeer && !m.hasPeer() {
		return merge.NoScope // it gets the subscriptions when the stale line is closed
	}
	return scope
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

// updateScope updates need, and returns the subscriptions that a spare line should have.
func (m *Machine) updateScope() merge.Scope {
	n := &m.need
	f := &m.facts
	hasDoubt := f.HasOnDoubt && m.inDoubtOrWake()
	if hasDoubt || n.hasDoubt {
		n.doubtedAt = m.now
	}
	if f.HasAlways || n.hasAlways {
		n.alwaysAt = m.now
	}
	n.hasDoubt = hasDoubt
	n.hasAlways = f.HasAlways
	if !hasDoubt && !n.doubtedAt.IsZero() && !m.lingersOrWake(n.doubtedAt) {
		n.doubtedAt = time.Time{}
		n.falseDoubts.Add(m.now)
	}
	switch {
	case m.cfg.Adopts && m.mustMove():
		return merge.LeaveScope
	case !n.doubtedAt.IsZero():
		return merge.DoubtScope
	case f.HasAlways, m.lingersOrWake(n.alwaysAt):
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
		return search.Request{Reason: search.ForDoubt, NeedsSlot: !m.facts.HasAlways}, true
	}
	// Only a host that adopts has a use for a line without subscriptions. For the others, a short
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
