package guard

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
	"vigil/internal/moment"
)

// side selects one of the two connections.
type side uint8

const (
	ownSide   side = iota // the program's connection
	extraSide             // the connection that the guard has opened
)

func (s side) other() side { return 1 - s }

// merger serves all Subscriptions of one connection. While it is locked, it takes no lock of a nats.Conn and calls no code
// of the program. So nats.go may wait for it while it holds that lock. Its methods run within do, unless they call it.
type merger struct {
	// Fixed after construction.
	guard *guard
	nc    *nats.Conn

	isWoken     atomic.Bool  // a goroutine is about to call check
	limitErrors atomic.Int64 // counts nats.ErrMaxSubscriptionsExceeded on the program's connection
	reporting   sync.Mutex   // held while the program's error handler is called for a slow subscription

	doing sync.Mutex // held by do, also while catchUp releases mu
	mu    sync.Mutex

	// Guarded by mu.
	subs       map[*mergedSub]struct{}
	memory     merge.Memory
	lines      [2]line
	extra      *extraConn              // nil without one
	open       map[*extraConn]struct{} // extra, and earlier ones that are still open for replies
	search     extraSearch
	protection merge.Protection
	timer      *time.Timer // calls check at checkAt
	checkAt    time.Time
	compareAt  time.Time // when compare is due
	removedAt  time.Time // when a subscription last ended
}

// mergedSub is the merger's state for a Subscription.
type mergedSub struct {
	*Subscription
	merge *merge.Merge[*nats.Msg]
	// main is the side that is the main line of merge. It is extraSide only from the end of the program's transport until
	// the next one is in step.
	main     side
	at       [2]source
	requests int  // numbers the SUBs and UNSUBs on the extra connection, so that an outdated SUB is undone
	hasGap   bool // nats.go has dropped messages before the merge, so the counts are wrong
	isSlow   bool // the last message was dropped

	isReportDue atomic.Bool // a goroutine is about to call the program's error handler
}

// source is a subscription on one side.
type source struct {
	input       *input // nil until Subscribe has returned
	isRequested bool
	sentAt      time.Time // the SUB is before all PINGs that were requested later
	confirmedAt time.Time // zero until the PONG for such a PING has arrived
	isAccepted  bool      // a message has arrived, or the lines have got in step without a refusal
	refusal     error     // of the server, or nil
}

// limitInputs applies the limits of the queue to both sides.
func (s *mergedSub) limitInputs() {
	for _, at := range s.at {
		if at.input != nil {
			at.input.setLimits(s.queue.limits())
		}
	}
}

// mergerFor returns the connection's merger. Without subscriptions, a merger has no goroutine and no running timer.
func (g *guard) mergerFor(nc *nats.Conn) *merger {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.merger.Load()
	if m == nil {
		m = &merger{guard: g, nc: nc, subs: make(map[*mergedSub]struct{}), open: make(map[*extraConn]struct{})}
		m.timer = time.AfterFunc(time.Hour, g.wakeMerger)
		m.timer.Stop()
		m.lines[ownSide].conn = g.conn
		g.merger.Store(m)
	}
	return m
}

// wakeMerger is called after a PONG or a loss on a connection of g. It does not wait.
func (g *guard) wakeMerger() {
	if g.parent != nil {
		g = g.parent
	}
	m := g.merger.Load()
	if m == nil || m.isWoken.Swap(true) {
		return
	}
	// Owned by the merger. Ends after one check.
	go m.do(func() {
		m.isWoken.Store(false)
		m.check()
	})
}

// do calls f with the merger locked.
func (m *merger) do(f func()) {
	m.doing.Lock()
	defer m.doing.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// checkBy makes check run at t or earlier. It ignores the zero time.
func (m *merger) checkBy(t time.Time) {
	if !t.IsZero() && (m.checkAt.IsZero() || t.Before(m.checkAt)) {
		m.checkAt = t
		m.timer.Reset(time.Until(t))
	}
}

// compareSoon is called after a change. The short wait lets one comparison serve many new subscriptions.
func (m *merger) compareSoon() {
	wait := max(liveness.AheadSilence, time.Duration(len(m.subs))*10*time.Microsecond)
	m.compareAt = moment.Min(m.compareAt, time.Now().Add(wait))
	m.checkBy(time.Now().Add(wait))
}

// catchUp waits until the messages that have arrived are merged. Only receive runs meanwhile.
func (m *merger) catchUp() {
	inputs := make([]*input, 0, 2*len(m.subs))
	for s := range m.subs {
		for _, at := range s.at {
			if at.input != nil {
				inputs = append(inputs, at.input)
			}
		}
	}
	m.mu.Unlock()
	defer m.mu.Lock()
	awaitMerged(inputs)
}

// receive merges a batch of messages. The callback of in calls it, without do.
func (m *merger) receive(s *mergedSub, from side, in *input, batch []*nats.Msg, hasGap bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, now := &s.at[from], time.Now()
	if at.input != in {
		return
	}
	at.isAccepted, m.lines[from].hasMessages = true, true
	if at.refusal == errMayBeOverLimit {
		at.refusal = nil
	}
	for _, msg := range batch {
		m.handle(s, from, msg, now)
	}
	for i := range m.lines {
		m.checkBy(m.lines[i].endBatch(now))
	}
	s.hasGap = s.hasGap || hasGap
	if hasGap || m.memory.IsFull() {
		m.compareAt = time.Time{}
		m.checkBy(now)
	}
}

// handle passes a message to its merge.
func (m *merger) handle(s *mergedSub, from side, msg *nats.Msg, now time.Time) {
	var isNew bool
	switch {
	case from == s.main && s.merge.IsIdle():
		isNew = true
	case isNoResponders(msg):
		isNew = from == ownSide
	case from == s.main:
		isNew = s.merge.FromMain(keyOf(msg), now)
	default:
		var hold **nats.Msg
		isNew, hold = s.merge.FromSecond(keyOf(msg), msg.Size(), now)
		if hold != nil {
			*hold, m.lines[s.main].isBehind = msg, true
		}
	}
	if isNew {
		m.deliver(s, msg)
	}
}

func keyOf(msg *nats.Msg) merge.Key {
	return merge.KeyOfParsed(msg.Subject, msg.Reply, msg.Header, msg.Data)
}

// isNoResponders reports whether a message is a server's status 503. It has no copy: it comes only on the line that has
// sent the request. nats.go shows a status as the header Status, which a publisher can set, too. Only the sizes differ.
func isNoResponders(msg *nats.Msg) bool {
	if len(msg.Data) > 0 || msg.Header.Get("Status") != "503" {
		return false
	}
	size := len(msg.Subject) + len("NATS/1.0 503\r\n\r\n")
	if subject := msg.Header.Get("Nats-Subject"); subject != "" {
		size += len("Nats-Subject: \r\n") + len(subject)
	}
	return msg.Size() == size
}

// deliver passes a merged message to the program, or drops it.
func (m *merger) deliver(s *mergedSub, msg *nats.Msg) {
	d := delivery{msg: msg}
	if msg.Reply != "" && m.extra != nil && (msg.Sub != s.own.sub || s.isProtected.Load()) {
		d.route, m.extra.hasRequests = m.extra.replies, true
		s.replies.Store(d.route)
	}
	wasSlow := s.isSlow
	s.isSlow = s.queue.add(d)
	if s.isSlow && !wasSlow {
		m.reportSlow(s)
	}
}

// reportSlow calls the program's error handler, without waiting for it.
func (m *merger) reportSlow(s *mergedSub) {
	if s.isReportDue.Swap(true) {
		return
	}
	m.guard.drops.add(s.own.sub)
	// Owned by the subscription. Ends when the program's handler returns.
	go func() {
		m.reporting.Lock()
		defer m.reporting.Unlock()
		s.isReportDue.Store(false)
		if handler := m.nc.ErrorHandler(); handler != nil {
			handler(m.nc, s.own.sub, nats.ErrSlowConsumer)
		}
	}()
}

// deliverTo returns a function that delivers held messages of s.
func (m *merger) deliverTo(s *mergedSub) func(**nats.Msg) {
	return func(held **nats.Msg) { m.deliver(s, *held) }
}

// add adds a subscription that the program's connection has.
func (m *merger) add(s *mergedSub) {
	now := time.Now()
	s.merge = merge.New[*nats.Msg](&m.memory)
	s.at[ownSide] = source{input: s.own, isRequested: true, sentAt: now}
	s.limitInputs()
	close(s.own.ready)
	m.subs[s] = struct{}{}
	m.protection.Expect(now)
	m.publishProtection(connection.Event{}, false)
	m.compareSoon()
}

// remove is called when a subscription has ended on the program's connection. A second call does nothing.
func (m *merger) remove(s *mergedSub) {
	if _, ok := m.subs[s]; !ok {
		return
	}
	m.leaveExtra(s)
	delete(m.subs, s)
	m.removedAt = time.Now()
	if len(m.subs) == 0 {
		m.publishProtection(m.protection.Update(merge.Facts{}, m.removedAt))
	}
	m.compareSoon()
}

// ownDialled is called when nats.go has a new transport. All messages of the previous one have arrived, and none of c.
func (m *merger) ownDialled(c *conn) {
	m.catchUp()
	m.search.reset()
	if old := m.lines[ownSide].conn; old != nil && old.loginTried.Load() {
		m.search.lostAddress = old.address
	}
	m.lines[ownSide] = line{conn: c, isDown: true, inDoubt: true}
	if m.extra != nil {
		m.extra.isOutdated, m.extra.handoverSince = true, time.Time{}
	}
	m.routeReplies()
	for s := range m.subs {
		m.endLine(s, ownSide)
		if s.main == extraSide {
			s.merge.Expect()
		} else {
			m.unsubscribeExtra(s) // a second line must begin after the main one
		}
		s.at[ownSide] = source{input: s.own, isRequested: true, sentAt: s.at[ownSide].sentAt}
	}
	m.compareSoon()
}

// endLine is called when no more messages of s arrive from a side.
func (m *merger) endLine(s *mergedSub, ended side) {
	switch {
	case s.main != ended:
		s.merge.DropSecond()
	case ended == ownSide && s.at[extraSide].confirmedAt.IsZero(): // nats.go's next connection owes no copies
		s.merge.DropSecond()
		m.protection.Gap.Add(s.merge.TakeGap(s.subject))
		s.merge = merge.New[*nats.Msg](&m.memory)
	default:
		s.main = ended.other()
		s.merge.Subscribed(time.Now()) // without its PONG, a line may hold copies of delivered messages, too
		s.merge.Promote(m.deliverTo(s), time.Now())
	}
	m.protection.Gap.Add(s.merge.TakeGap(s.subject))
	s.isProtected.Store(false)
}
