package twolines

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/transport"
	"vigil/internal/base/fifo"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

// Owner finds the spare connection for a Merger, and decides when to compare the lines.
// Its methods must not wait for nats.go's lock.
type Owner interface {
	// Tick is called when Merger.Facts have changed, or a line has been silent for too long.
	Tick()
	// Servers returns the owner's part of the facts for the protection.
	Servers(now time.Time) Servers
	// SetStatus gets the protection, and an event for the program or nil.
	SetStatus(Status, *connection.Event)
	// OnCompared gets the result of Compare. isWaiting is true if the protection may change without
	// a new fact.
	OnCompared(sum merge.Summary, isWaiting bool)
	// OnSlow is called when a subscription begins to drop messages.
	OnSlow(*nats.Subscription)
	// Track gets the counter of a subscription's handled messages, which is valid until untrack is
	// called.
	Track(sub *nats.Subscription, handled func() int64) (untrack func())
	// Done returns a channel that is closed when the program's connection is closed for good.
	Done() <-chan struct{}
}

// Servers has the owner's knowledge of the cluster.
type Servers struct {
	Own        string   // the name of the program's server
	IsStarting bool     // the first connection is not reported yet, so no search has failed
	IsOwnKnown bool     // a search could recognize that server
	Silent     []string // servers that were left recently because they were silent
	SearchErr  error    // why a second server refuses the login, or nil
	Obstacle   error    // why no spare connection can help, or nil
}

// Status has the fields of connection.Status that a Merger sets.
type Status struct {
	Protection    connection.Protection
	ProtectionErr error
	SecondLine    string
}

// Merger serves all Subscriptions of one connection. Without subscriptions, it has no goroutine and
// no running timer.
type Merger struct {
	// Fixed after construction.
	owner   Owner
	nc      *nats.Conn
	silence [2]*liveness.SilenceTimer // by merge.Side

	hasSubs, hasSubscriptionChanged, isFull atomic.Bool  // for MergerFacts; independent of each other
	adopted, saved                          atomic.Int64 // for Describe
	limitErrors                             atomic.Int64 // counts nats.ErrMaxSubscriptionsExceeded on nc

	posted    callQueue
	reporting sync.Mutex // held while the program's error handler gets nats.ErrSlowConsumer

	// An arriving message locks only mu. All other work locks workMu first, and then mu. It can
	// unlock mu while it waits for the inputs, and no other such work starts meanwhile.
	workMu, mu sync.Mutex

	// Guarded by mu.
	subs       *merge.Set[*Subscription, *nats.Msg]
	plainSubs  int                 // from SubscribePlain, until they end
	own        *transport.Conn     // nats.go's latest transport
	spare      *Spare              // nil without one
	open       map[*Spare]struct{} // spare, and earlier ones that are still open for replies
	protection merge.Protection
	hasDenial  bool     // some subscription has got a permission violation since the last comparison
	steps      int64    // counts the calls of do
	limitStep  [2]int64 // by merge.Side: the step of the latest OnSubscriptionLimit
}

// NewMerger returns the merger of nc, whose latest transport is own. It does not wait.
func NewMerger(owner Owner, nc *nats.Conn, own *transport.Conn) *Merger {
	m := &Merger{owner: owner, nc: nc, own: own, open: make(map[*Spare]struct{})}
	m.subs = merge.NewSet(func(s *Subscription, held **nats.Msg) { m.deliverLocked(s, *held) })
	for side := range m.silence {
		m.silence[side] = liveness.NewSilenceTimer(owner.Tick)
	}
	return m
}

// SetOwn is called when nats.go has dialled. All messages of the previous transport have arrived,
// and none of c.
func (m *Merger) SetOwn(c *transport.Conn) {
	m.do(func() {
		m.endOwnLocked()
		m.own = c
	})
}

// compareSoon requests a comparison from the owner, after a change.
func (m *Merger) compareSoon() {
	hadChanged := m.hasSubscriptionChanged.Swap(true)
	if !hadChanged {
		m.owner.Tick()
	}
}

// Compare carries out lines.Compare, and ends with Owner.OnCompared. It does not wait.
func (m *Merger) Compare(round merge.Round) {
	m.post(func() { m.compareLocked(round) })
}

func (m *Merger) compareLocked(round merge.Round) {
	m.hasSubscriptionChanged.Store(false)
	m.isFull.Store(false)
	answers := m.answersLocked()
	if m.spare == nil { // Yield may have closed it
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
		s.State.inspectLocked()
	}
	subscribe, unsubscribe := m.subs.Cover(now)
	for _, s := range subscribe {
		s.subscribeSpareLocked()
	}
	for _, s := range unsubscribe {
		s.unsubscribeSpareLocked()
	}
	sum := m.subs.Compare(now)
	for _, s := range m.subs.Awake() {
		s.State.updateProtectedLocked()
	}
	m.subs.Finish()
	m.reportLocked(round, sum)
}

func (m *Merger) answersLocked() (answers [2]liveness.Answers) {
	if m.own != nil {
		answers[merge.Own] = m.own.Answers()
	}
	if m.spare != nil {
		answers[merge.Spare] = m.spare.Transport.Answers()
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
		s.leaveSpareLocked()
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

// reportLocked passes the result of a comparison to the owner.
func (m *Merger) reportLocked(round merge.Round, sum merge.Summary) {
	now := time.Now()
	servers := m.owner.Servers(now)
	if !servers.IsOwnKnown {
		sum.Waiting = 0 // so that no search begins yet
	}
	isBeforeSearch := m.spare == nil && sum.Waiting == 0
	mayGetInStep := round.HasSpare || isBeforeSearch

	f := sum.Protection
	f.IsJoining = servers.IsStarting || mayGetInStep && !round.IsOwnLost
	f.Own = servers.Own
	f.SearchErr = servers.SearchErr
	f.SilentServers = servers.Silent
	if m.spare != nil {
		f.Spare = m.spare.Name
	}
	if servers.Obstacle != nil {
		f.RuleOut(servers.Obstacle)
	}
	if m.hasSubs.Load() {
		m.protection.Gap.Add(sum.Gap)
		m.updateProtectionLocked(f, now)
	}
	m.owner.OnCompared(sum, m.protection.IsWaiting(now))
}

func (m *Merger) updateProtectionLocked(f merge.ProtectionFacts, now time.Time) {
	var event *connection.Event
	e, hasEvent := m.protection.Update(f, now)
	if hasEvent {
		event = &e
	}
	m.owner.SetStatus(m.statusLocked(), event)
}

func (m *Merger) statusLocked() Status {
	s := Status{Protection: m.protection.State, ProtectionErr: m.protection.Err}
	if m.spare != nil && m.hasSubs.Load() {
		s.SecondLine = m.spare.Name
	}
	return s
}

// Promote carries out lines.Promote. It does not wait.
func (m *Merger) Promote() {
	m.post(func() {
		if m.own.HasEnded() { // otherwise SetOwn has come first
			m.endOwnLocked()
		}
	})
}

// endOwnLocked lets the spare connection deliver, because the program's transport brings nothing
// more.
func (m *Merger) endOwnLocked() {
	m.subs.WakeAll()
	m.catchUpLocked()
	if m.spare != nil {
		m.spare.isOutdated = true
	}
	inDoubt := [2]bool{merge.Own: true}
	m.routeRepliesLocked(inDoubt)
	for _, s := range m.subs.Redial(time.Now()) {
		s.unsubscribeSpareLocked()
	}
	m.saved.Add(m.subs.TakeSaved())
	for _, s := range m.subs.All() {
		s.State.at[merge.Own].isAccepted = false
		s.State.isProtected.Store(false)
	}
	m.compareSoon()
}

// MergerFacts has a merger's part of lines.DriverFacts.
type MergerFacts struct{ HasSubs, HasSubscriptionChanged, IsFull bool }

// Facts returns the present facts. It does not wait.
func (m *Merger) Facts() MergerFacts {
	return MergerFacts{HasSubs: m.hasSubs.Load(), HasSubscriptionChanged: m.hasSubscriptionChanged.Load(), IsFull: m.isFull.Load()}
}

// Silence returns the timer that follows the messages of a line. It does not wait.
func (m *Merger) Silence(side merge.Side) *liveness.SilenceTimer { return m.silence[side] }

// Describe sets the merger's counters. It does not wait.
func (m *Merger) Describe(stats *connection.Stats) {
	stats.SecondLines = m.adopted.Load()
	stats.Saved = m.saved.Load()
}

// do calls f with the merger locked.
func (m *Merger) do(f func()) {
	m.workMu.Lock()
	defer m.workMu.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	m.steps++
	f()
}

// post is like do, but does not wait. The calls keep their order.
func (m *Merger) post(f func()) {
	m.posted.add(func() { m.do(f) })
}

// catchUpLocked waits until each awake subscription has merged the messages that have arrived. It
// releases mu meanwhile, so it must run within do.
func (m *Merger) catchUpLocked() {
	inputs := make([]*natsprivate.Input, 0, 2*len(m.subs.Awake()))
	for _, s := range m.subs.Awake() {
		for _, at := range s.State.at {
			if at.input != nil {
				inputs = append(inputs, at.input)
			}
		}
	}
	m.mu.Unlock()
	defer m.mu.Lock()
	natsprivate.AwaitMerged(inputs)
}

// callQueue calls functions in order, in a goroutine that exists only while it has work.
type callQueue struct {
	mu    sync.Mutex
	calls []func() // the first one is running; guarded by mu
}

func (q *callQueue) add(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.calls = append(q.calls, f)
	if len(q.calls) == 1 {
		// Owned by the queue. Ends when no call is left.
		go q.run(f)
	}
}

func (q *callQueue) run(f func()) {
	for f != nil {
		f()
		f = q.advance()
	}
}

// advance removes the call that has returned. It returns the next one, or nil.
func (q *callQueue) advance() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.calls = fifo.Drop(q.calls, 1)
	if len(q.calls) == 0 {
		return nil
	}
	return q.calls[0]
}
