package twolines

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/transport"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// Host is the owner of a Merger. Its methods must not wait for nats.go's lock.
type Host interface {
	// Tick is called when Merger.Facts have changed, or a line has been silent for too long.
	Tick()
	// Servers returns the host's part of the facts for the protection.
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

// Servers has the host's knowledge of the cluster.
type Servers struct {
	Own        string   // the name of the program's server
	IsStarting bool     // the first connection is not reported yet, so no search has failed
	IsOwnKnown bool     // a search could recognize that server
	Silent     []string // servers that were left recently because they were silent
	SearchErr  error    // why a second server refuses the login, or nil
	Obstacle   error    // why no extra connection can help, or nil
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
	host    Host
	nc      *nats.Conn
	silence [2]*liveness.SilenceTimer // by merge.Side

	hasSubs, hasNews, isFull atomic.Bool  // for Facts; independent of each other
	adopted, saved           atomic.Int64 // for Describe
	limitErrors              atomic.Int64 // counts nats.ErrMaxSubscriptionsExceeded on nc

	posted    callQueue
	reporting sync.Mutex // held while the program's error handler gets nats.ErrSlowConsumer

	// An arriving message locks only mu. All other work locks workMu first, and then mu. It can
	// unlock mu while it waits for the inputs, and no other such work starts meanwhile.
	workMu, mu sync.Mutex

	// Guarded by mu.
	subs       *merge.Set[*Subscription, *nats.Msg]
	plainSubs  int                 // from SubscribePlain, until they end
	own        *transport.Conn     // nats.go's latest transport
	extra      *Extra              // nil without one
	open       map[*Extra]struct{} // extra, and earlier ones that are still open for replies
	protection merge.Protection
	hasDenial  bool // some subscription has got a permission violation since the last comparison
}

// NewMerger returns the merger of nc, whose latest transport is own. It does not wait.
func NewMerger(host Host, nc *nats.Conn, own *transport.Conn) *Merger {
	m := &Merger{host: host, nc: nc, own: own, open: make(map[*Extra]struct{})}
	m.subs = merge.NewSet(func(s *Subscription, held **nats.Msg) { m.deliverLocked(s, *held) })
	for side := range m.silence {
		m.silence[side] = liveness.NewSilenceTimer(host.Tick)
	}
	return m
}

// Facts has a merger's part of lines.Facts.
type Facts struct{ HasSubs, HasNews, IsFull bool }

// Facts returns the present facts. It does not wait.
func (m *Merger) Facts() Facts {
	return Facts{HasSubs: m.hasSubs.Load(), HasNews: m.hasNews.Load(), IsFull: m.isFull.Load()}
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
	f()
}

// post is like do, but does not wait. The calls keep their order.
func (m *Merger) post(f func()) {
	m.posted.add(func() { m.do(f) })
}

// compareSoon requests a comparison from the host, after a change.
func (m *Merger) compareSoon() {
	hadNews := m.hasNews.Swap(true)
	if !hadNews {
		m.host.Tick()
	}
}

// catchUpLocked waits until each awake subscription has merged the messages that have arrived. It
// releases mu meanwhile, so it must run within do.
func (m *Merger) catchUpLocked() {
	inputs := make([]*natsprivate.Input, 0, 2*len(m.subs.Awake()))
	for _, s := range m.subs.Awake() {
		for _, at := range s.Host.at {
			if at.input != nil {
				inputs = append(inputs, at.input)
			}
		}
	}
	m.mu.Unlock()
	defer m.mu.Lock()
	natsprivate.AwaitMerged(inputs)
}

// SetOwn is called when nats.go has dialled. All messages of the previous transport have arrived,
// and none of c.
func (m *Merger) SetOwn(c *transport.Conn) {
	m.do(func() {
		m.endOwnLocked()
		m.own = c
	})
}

// Promote carries out lines.Promote. It does not wait.
func (m *Merger) Promote() {
	m.post(func() {
		if m.own.HasEnded() { // otherwise SetOwn has come first
			m.endOwnLocked()
		}
	})
}

// endOwnLocked lets the extra connection deliver, because the program's transport brings nothing
// more.
func (m *Merger) endOwnLocked() {
	m.subs.WakeAll()
	m.catchUpLocked()
	if m.extra != nil {
		m.extra.isOutdated = true
	}
	inDoubt := [2]bool{merge.Own: true}
	m.routeRepliesLocked(inDoubt)
	for _, s := range m.subs.Redial(time.Now()) {
		s.unsubscribeExtraLocked()
	}
	m.saved.Add(m.subs.TakeSaved())
	for _, s := range m.subs.All() {
		s.Host.at[merge.Own].isAccepted = false
		s.Host.isProtected.Store(false)
	}
	m.compareSoon()
}
