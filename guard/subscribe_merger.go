package guard

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// merger serves all Subscriptions of one connection. While it is locked, it takes no lock of a nats.Conn and calls no code
// of the program. So nats.go may wait for it while it holds that lock. Its methods run within do, unless they call it.
type merger struct {
	// Fixed after construction.
	guard *guard
	nc    *nats.Conn

	silence [2]*liveness.SilenceTimer // by merge.Side

	hasSubs, hasNews, isFull atomic.Bool  // for lines.Facts
	adopted                  atomic.Int64 // the number of extra connections so far
	saved                    atomic.Int64 // for Stats
	limitErrors              atomic.Int64 // counts nats.ErrMaxSubscriptionsExceeded on the program's connection
	reporting                sync.Mutex   // held while the program's error handler is called for a slow subscription

	doing sync.Mutex // held by do, also while catchUp releases mu
	mu    sync.Mutex

	// Guarded by mu.
	subs       *merge.Set[*mergedSub, *nats.Msg]
	plainSubs  int                     // subscriptions from startPlain that have not ended
	own        *conn                   // nats.go's latest transport
	extra      *extraConn              // nil without one
	open       map[*extraConn]struct{} // extra, and earlier ones that are still open for replies
	protection merge.Protection
	hasDenial  bool // a permission violation has arrived since the last comparison; it does not lead to its subscription

	posted []func() // the first one runs; guarded by guard.mu
}

// mergedSub is the merger's state for a Subscription.
type mergedSub struct {
	*Subscription
	sub      *merge.Sub[*mergedSub, *nats.Msg] // nil after remove
	at       [2]source
	requests int  // numbers the SUBs and UNSUBs on the extra connection, so that an outdated SUB is undone
	hasGap   bool // nats.go has dropped messages before the merge, so the counts are wrong
	isSlow   bool // the last message was dropped

	isReportDue atomic.Bool // a goroutine is about to call the program's error handler
}

// source is a subscription on one side.
type source struct {
	input      *input // nil until Subscribe has returned
	isAccepted bool   // a message has arrived, or the subscription was protected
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
		m = &merger{guard: g, nc: nc, own: g.conn, open: make(map[*extraConn]struct{})}
		m.subs = merge.NewSet(func(s *mergedSub, held **nats.Msg) { m.deliver(s, *held) })
		m.silence = [...]*liveness.SilenceTimer{liveness.NewSilenceTimer(g.tick), liveness.NewSilenceTimer(g.tick)}
		g.merger.Store(m)
	}
	return m
}

// do calls f with the merger locked.
func (m *merger) do(f func()) {
	m.doing.Lock()
	defer m.doing.Unlock()
	m.mu.Lock()
	defer m.mu.Unlock()
	f()
}

// post is like do, but does not wait. The calls keep their order. The caller holds guard.mu.
func (m *merger) post(f func()) {
	m.posted = append(m.posted, f)
	if len(m.posted) > 1 {
		return
	}
	// Owned by the merger. Ends when no call is left.
	go func() {
		for ; f != nil; f = m.nextPosted() {
			m.do(f)
		}
	}()
}

func (m *merger) nextPosted() func() {
	m.guard.mu.Lock()
	defer m.guard.mu.Unlock()
	m.posted = slices.Delete(m.posted, 0, 1)
	if len(m.posted) == 0 {
		return nil
	}
	return m.posted[0]
}

// compareSoon is called after a change.
func (m *merger) compareSoon() {
	hadNews := m.hasNews.Swap(true)
	if !hadNews {
		m.guard.tick()
	}
}

// nextPing returns a time that no earlier PING has, even on a coarse clock.
func nextPing() time.Time { return time.Now().Add(time.Nanosecond) }

// catchUp waits until the messages are merged that have arrived for subscriptions that are awake. Only receive runs
// meanwhile.
func (m *merger) catchUp() {
	inputs := make([]*input, 0, 2*len(m.subs.Awake()))
	for _, s := range m.subs.Awake() {
		for _, at := range s.Host.at {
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
func (m *merger) receive(s *mergedSub, from merge.Side, in *input, batch []*nats.Msg, hasGap bool) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, now := &s.at[from], time.Now()
	if at.input != in {
		return
	}
	at.isAccepted = true
	if from == merge.Own && s.sub.At(from).Refusal == errMayBeOverLimit {
		s.sub.Accept()
	}
	fresh, holds := s.mergeBatch(from, batch, now)
	m.deliver(s, fresh...)
	switch main := s.sub.Main(); {
	case holds:
		m.silence[main].AddAhead(now)
	case from == main && m.extra != nil:
		m.silence[main].AddMessages(now)
	}
	hasWoken := m.subs.TakeWoken()
	s.hasGap = s.hasGap || hasGap && s.sub.IsMerged()
	if hasWoken || s.hasGap {
		m.compareSoon()
	}
	if holds && m.subs.IsFull() {
		m.isFull.Store(true)
		m.guard.tick()
	}
}

// mergeBatch returns the messages to deliver, in the memory of batch. holds is true if the merge has kept one.
func (s *mergedSub) mergeBatch(from merge.Side, batch []*nats.Msg, now time.Time) (fresh []*nats.Msg, holds bool) {
	fresh = batch[:0]
	for _, msg := range batch {
		var hold **nats.Msg
		isNew, needsKey := s.sub.Classify(from, isNoResponders(msg))
		if needsKey {
			isNew, hold = s.sub.Receive(from, keyOf(msg), msg.Size(), now)
		}
		if isNew {
			fresh = append(fresh, msg)
		}
		if hold != nil {
			*hold, holds = msg, true
		}
	}
	return fresh, holds
}

func keyOf(msg *nats.Msg) merge.Key {
	return merge.KeyOfParsed(msg.Subject, msg.Reply, msg.Header, msg.Data)
}

// isNoResponders reports whether a message is a server's status 503. nats.go shows a status as the header Status,
// which a publisher can set, too. Only the sizes differ.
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

// deliver passes merged messages to the program, or drops them.
func (m *merger) deliver(s *mergedSub, messages ...*nats.Msg) {
	hasBecomeSlow := false
	s.own.mu.Lock()
	for _, msg := range messages {
		d := delivery{msg: msg}
		if msg.Reply != "" && m.extra != nil && (msg.Sub != s.own.sub || s.isProtected.Load()) {
			d.route, m.extra.hasRequests = m.extra.replies, true
			s.replies.Store(d.route)
		}
		isDropped := s.queue.add(d)
		hasBecomeSlow, s.isSlow = hasBecomeSlow || isDropped && !s.isSlow, isDropped
	}
	s.own.mu.Unlock()
	if hasBecomeSlow {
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

// add adds a subscription that the program's connection has.
func (m *merger) add(s *mergedSub) {
	s.sub, s.at[merge.Own].input = m.subs.Add(s, merge.Kind{Subject: s.subject, Lines: merge.Always}), s.own
	s.sub.Sent(merge.Own, nextPing())
	s.limitInputs()
	close(s.own.ready)
	m.hasSubs.Store(true)
	m.protection.Expect(time.Now())
	m.publishProtection(connection.Event{}, false)
	m.compareSoon()
}

// remove is called when a subscription has ended on the program's connection. A second call does nothing.
func (m *merger) remove(s *mergedSub) {
	if s.sub == nil {
		return
	}
	m.leaveExtra(s)
	m.subs.Remove(s.sub)
	s.sub, s.at[merge.Own] = nil, source{}
	if len(m.subs.All()) == 0 {
		m.hasSubs.Store(false)
		m.protection.Gap.Add(m.subs.TakeGap())
		m.publishProtection(m.protection.Update(merge.Facts{}, time.Now()))
	}
	m.compareSoon()
}

// ownDialled is called when nats.go has a new transport. All messages of the previous one have arrived, and none of c.
func (m *merger) ownDialled(c *conn) {
	m.subs.WakeAll()
	m.catchUp()
	m.own = c
	if m.extra != nil {
		m.extra.isOutdated = true
	}
	m.routeReplies([2]bool{merge.Own: true})
	for _, s := range m.subs.Redial(time.Now()) {
		m.unsubscribeExtra(s)
	}
	m.saved.Add(m.subs.TakeSaved())
	for _, s := range m.subs.All() {
		s.Host.at[merge.Own].isAccepted = false
		s.Host.isProtected.Store(false)
	}
	m.compareSoon()
}
