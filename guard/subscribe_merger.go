package guard

import (
	"context"
	"slices"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/merge"
)

// maxInput limits the messages that wait for the merger. It never waits for the program, so only a lack of CPU time
// fills them.
const maxInput = 64 << 10

// side selects one of the two connections.
type side uint8

const (
	ownSide   side = iota // the program's connection
	extraSide             // the connection that the guard has opened
)

func (s side) other() side { return 1 - s }

// merger serves all Subscriptions of one connection. Its goroutine, run, takes no lock of nats.go and calls no code of the
// program. So nats.go may wait for it while it holds a lock.
type merger struct {
	// Fixed after construction.
	guard  *guard
	nc     *nats.Conn
	input  chan *nats.Msg // from both connections, for all subscriptions
	calls  chan func()
	wake   chan struct{}   // holds a token after a PONG or a loss
	ctx    context.Context // ends with run
	cancel context.CancelFunc

	users       int          // subscriptions that have not finished; guarded by guard.mu
	subscribing atomic.Int32 // calls of ChanSubscribe whose result run does not know yet
	isReporting atomic.Bool  // the program's error handler is called for a slow subscription

	// Owned by run.
	subs       map[*Subscription]*mergedSub
	bySource   map[*nats.Subscription]*mergedSub
	early      []*nats.Msg // messages that have arrived before their ChanSubscribe has returned
	memory     merge.Memory
	lines      [2]line
	extra      *extraConn // nil without one
	search     extraSearch
	protection merge.Protection
	checkAt    time.Time // when check is due
	compareAt  time.Time // when compare is due
	isUnused   bool      // the last subscription has finished
}

// mergedSub is the merger's state for a Subscription.
type mergedSub struct {
	*Subscription
	merge *merge.Merge[*nats.Msg]
	// main is the side that is the main line of merge. It begins as ownSide, and changes when that line ends: nats.go
	// cannot adopt a connection, so its next one is the second line.
	main     side
	at       [2]source
	requests int  // numbers the SUBs and UNSUBs on the extra connection, so that an outdated SUB is undone
	isSlow   bool // the last message was dropped
}

// source is a subscription on one side.
type source struct {
	sub         *nats.Subscription // nil until ChanSubscribe has returned
	isRequested bool
	sentAt      time.Time // the SUB is before all PINGs that were requested later
	confirmedAt time.Time // zero until the PONG for such a PING has arrived
	refusal     error     // of the server, or nil
}

// acquireMerger returns the connection's merger, and starts it if necessary. Call merger.remove afterwards.
func (g *guard) acquireMerger(nc *nats.Conn) *merger {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.merger.Load()
	if m == nil {
		m = &merger{
			guard: g, nc: nc, input: make(chan *nats.Msg, maxInput), calls: make(chan func()), wake: make(chan struct{}, 1),
			subs: make(map[*Subscription]*mergedSub), bySource: make(map[*nats.Subscription]*mergedSub),
		}
		m.ctx, m.cancel = context.WithCancel(context.Background())
		m.lines[ownSide].conn = g.conn
		g.merger.Store(m)
		// Owned by the guard. Ends when the last subscription has finished.
		go m.run()
	}
	m.users++
	return m
}

// wakeMerger is called after a PONG or a loss on a connection of g.
func (g *guard) wakeMerger() {
	if g.parent != nil {
		g = g.parent
	}
	if m := g.merger.Load(); m != nil {
		select {
		case m.wake <- struct{}{}:
		default:
		}
	}
}

// do calls f in the goroutine run, after the messages that have arrived, and waits for it. It returns false if run has
// ended.
func (m *merger) do(f func()) (wasCalled bool) {
	done := make(chan struct{})
	select {
	case m.calls <- func() { f(); close(done) }:
		<-done
		return true
	case <-m.ctx.Done():
		return false
	}
}

func (m *merger) run() {
	defer m.cancel()
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var timerAt time.Time
	for closed := m.guard.closed; !m.isUnused; {
		select {
		case msg := <-m.input:
			m.receive(msg)
		case call := <-m.calls:
			m.catchUp()
			call()
		case <-m.wake:
			m.check()
		case <-timer.C:
			timerAt = time.Time{}
			m.check()
		case <-closed: // a handler may still run
			closed = nil
			m.dropExtra()
		}
		if !m.checkAt.Equal(timerAt) {
			timerAt = m.checkAt
			timer.Reset(time.Until(timerAt))
		}
	}
	m.dropExtra()
}

// checkBy makes check run at t or earlier. It ignores the zero time.
func (m *merger) checkBy(t time.Time) {
	if !t.IsZero() && (m.checkAt.IsZero() || t.Before(m.checkAt)) {
		m.checkAt = t
	}
}

// compareSoon is called after a change. The short wait lets one comparison serve many new subscriptions.
func (m *merger) compareSoon() {
	m.compareAt = time.Time{}
	m.checkBy(time.Now().Add(merge.AheadSilence))
}

// catchUp handles the messages that have arrived.
func (m *merger) catchUp() {
	if len(m.input) > 0 {
		m.receive(<-m.input)
	}
}

// receive handles a message that was just taken from input, and those that wait there.
func (m *merger) receive(first *nats.Msg) {
	now, waiting, mayHaveOverflowed := time.Now(), len(m.input), false
	for msg := first; ; msg, waiting = <-m.input, waiting-1 {
		mayHaveOverflowed = mayHaveOverflowed || len(m.input) >= maxInput-1
		m.handle(msg, now)
		if waiting == 0 {
			break
		}
	}
	for i := range m.lines {
		m.checkBy(m.lines[i].endBatch(now))
	}
	switch {
	case mayHaveOverflowed: // a line lacks messages, so the counts are wrong
		m.dropExtra()
	case m.memory.IsFull():
		m.compareAt, m.checkAt = time.Time{}, now
	}
}

// handle passes a message to its merge.
func (m *merger) handle(msg *nats.Msg, now time.Time) {
	s := m.bySource[msg.Sub]
	if s == nil {
		if m.subscribing.Load() > 0 {
			m.early = append(m.early, msg)
		}
		return
	}
	from := extraSide
	if msg.Sub == s.own {
		from = ownSide
	}
	m.lines[from].hasMessages = true
	var isNew bool
	switch {
	case from == s.main && s.merge.IsIdle(), isNoResponders(msg):
		isNew = true
	case from == s.main:
		isNew = s.merge.FromMain(keyOf(msg))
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

// isNoResponders reports whether a message is the status 503. It has no copy: it comes only on the line that has sent
// the request.
func isNoResponders(msg *nats.Msg) bool {
	return len(msg.Data) == 0 && msg.Header.Get("Status") == "503"
}

// deliver passes a merged message to the program, or drops it.
func (m *merger) deliver(s *mergedSub, msg *nats.Msg) {
	if s.offer(msg) {
		s.isSlow = false
		return
	}
	s.dropped.Add(1)
	m.guard.drops.total.Add(1)
	if s.isSlow || m.isReporting.Swap(true) {
		return
	}
	s.isSlow = true
	// Owned by the merger, one at a time. Ends when the program's handler returns.
	go func() {
		defer m.isReporting.Store(false)
		if handler := m.nc.ErrorHandler(); handler != nil {
			handler(m.nc, s.own, nats.ErrSlowConsumer)
		}
	}()
}

// deliverTo returns a function that delivers held messages of s.
func (m *merger) deliverTo(s *mergedSub) func(**nats.Msg) {
	return func(held **nats.Msg) { m.deliver(s, *held) }
}

// add adds a subscription that the program's connection has.
func (m *merger) add(sub *Subscription) {
	now := time.Now()
	s := &mergedSub{Subscription: sub, merge: merge.New[*nats.Msg](&m.memory)}
	s.at[ownSide] = source{sub: sub.own, isRequested: true, sentAt: now}
	s.replyVia.Store(sub.own)
	m.subs[sub], m.bySource[sub.own] = s, s
	m.protection.Expect(now)
	m.publishProtection(connection.Event{}, false)
	m.subscribed()
}

// subscribed is called after each ChanSubscribe, when bySource has its result.
func (m *merger) subscribed() {
	early, now := m.early, time.Now()
	m.early = nil
	m.subscribing.Add(-1)
	for _, msg := range early {
		m.handle(msg, now)
	}
	m.compareSoon()
}

// endInput is called when a subscription has ended on the program's connection. The handler may still have messages.
func (m *merger) endInput(sub *Subscription) {
	s := m.subs[sub]
	if s == nil || s.hasEnded.Load() {
		return
	}
	if s.merge.Standing().InStep || m.lines[s.main].isDown {
		s.merge.DeliverHeld(m.deliverTo(s))
	}
	s.merge.DropSecond()
	delete(m.bySource, s.own)
	m.unsubscribeExtra(s)
	s.hasEnded.Store(true)
	s.isProtected.Store(false)
	if s.queue != nil {
		s.queue.close()
	} else {
		go s.finish() // owned by the subscription; ends within a second
	}
	m.compareSoon()
}

// remove undoes acquireMerger.
func (m *merger) remove(sub *Subscription) {
	delete(m.subs, sub)
	g := m.guard
	g.mu.Lock()
	defer g.mu.Unlock()
	if m.users--; m.users == 0 {
		m.isUnused = true
		g.merger.Store(nil)
		g.current.Protection, g.current.ProtectionErr, g.current.SecondLine = connection.ProtectionOff, nil, ""
	}
}

// active returns the subscriptions that still get messages.
func (m *merger) active() []*mergedSub {
	all := make([]*mergedSub, 0, len(m.subs))
	for _, s := range m.subs {
		all = append(all, s)
	}
	return slices.DeleteFunc(all, func(s *mergedSub) bool { return s.hasEnded.Load() })
}

// ownDialled is called when nats.go has a new transport. All messages of the previous one have arrived, and none of c.
func (m *merger) ownDialled(c *conn) {
	if old := m.lines[ownSide].conn; old != nil && old.loginTried.Load() {
		m.search.lostAddress = old.address
	}
	m.lines[ownSide] = line{conn: c, isDown: true}
	for _, s := range m.active() {
		m.endLine(s, ownSide)
		if s.main == extraSide {
			s.merge.Expect()
		} else {
			m.unsubscribeExtra(s) // a second line must begin after the main one
		}
		s.at[ownSide].confirmedAt = time.Time{}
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
		s.merge = merge.New[*nats.Msg](&m.memory)
	default:
		s.main = ended.other()
		m.replyVia(s, s.main)
		s.merge.Subscribed(time.Now()) // without its PONG, a line may hold copies of delivered messages, too
		s.merge.Promote(m.deliverTo(s))
	}
	s.isProtected.Store(false)
}

// replyVia selects the connection for the replies to the next messages of s.
func (m *merger) replyVia(s *mergedSub, via side) {
	s.replyVia.Store(s.at[via].sub)
	if via == extraSide {
		s.replyConn.Store(m.extra.nc)
		m.extra.hasReplies = true
	}
}
