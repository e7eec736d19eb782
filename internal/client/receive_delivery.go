package client

import (
	"bytes"
	"sync/atomic"
	"time"

	"vigil/internal/client/merge"
	"vigil/internal/wire"
)

// delivery lets one goroutine at a time call the handlers: the reader of either line, or the supervisor with held
// messages. Each locks mu once for a batch of messages.
type delivery struct {
	mu fairMutex
	// Guarded by mu.
	spare  *conn // the spare line until it is promoted, or nil; changed with core.mu held, too
	merges *merge.Set[*subscription, heldMessage]
	batch  *batch // the one that holds mu

	// These are set for the supervisor, and cleared when it compares the lines: see lines.Facts.
	hasNews, isFull atomic.Bool
}

func (d *delivery) resetMerges() {
	d.merges = merge.NewSet(func(s *subscription, m *heldMessage) { d.batch.deliverHeld(s, m) })
}

// sideOf returns the side of a connection with subscriptions. mu is held.
func (d *delivery) sideOf(c *conn) merge.Side {
	if c == d.spare {
		return merge.Spare
	}
	return merge.Own
}

// fairMutex is a lock that goroutines get in the order of their calls. It is held while a slow program delays a reader.
// With a sync.Mutex, that reader could get it again first, and the clock of package synctest would stop.
type fairMutex chan struct{}

func (m fairMutex) Lock()   { m <- struct{}{} }
func (m fairMutex) Unlock() { <-m }

// batch delivers several messages, and then calls AfterRead. One goroutine uses it.
type batch struct {
	rx     *receiver
	began  time.Time // when the batch locked delivery.mu, if it has needed the time
	isOpen bool      // the batch holds delivery.mu
	count  int64     // messages for Stats.InMessages
	holds  bool      // a message was held
	line   *conn     // the connection on which the messages have arrived; nil for held ones

	// Most messages are for the same subscription as the previous one, so the batch seldom needs core.mu to find it.
	sub         *subscription
	sid         []byte
	subsDropped int64 // counters.subsDropped when sub was found; sub is valid while that is the same
	uncounted   int64 // messages that were delivered to sub and are not in its count yet
}

// open locks delivery.mu, unless the batch holds it.
func (b *batch) open() {
	if !b.isOpen {
		b.rx.delivery.mu.Lock()
		b.isOpen, b.began, b.rx.delivery.batch = true, time.Time{}, b
		b.rx.passOwnMessages()
	}
}

// close passes the messages on, and unlocks delivery.mu.
func (b *batch) close() {
	if !b.isOpen {
		return
	}
	rx := b.rx
	b.addDelivered()
	switch {
	case b.line == nil || !rx.mayDoubt.Load():
	case b.line != rx.delivery.spare:
		rx.silence.AddMessages(time.Now())
	case b.holds:
		rx.silence.AddAhead(time.Now())
	}
	if b.count > 0 {
		rx.counters.inMessages.Add(b.count)
		rx.cfg.AfterRead()
	}
	hasWoken := rx.delivery.merges.TakeWoken()
	if hasWoken {
		rx.reportNews()
	}
	if b.holds && rx.delivery.merges.IsFull() {
		rx.delivery.isFull.Store(true)
		signal(rx.wake)
	}
	b.isOpen, b.count, b.holds, b.line = false, 0, false, nil
	rx.delivery.mu.Unlock()
}

// find returns the subscription with a sid, or nil.
func (b *batch) find(sid []byte) *subscription {
	rx := b.rx
	dropped := rx.counters.subsDropped.Load()
	isCached := b.sub != nil && dropped == b.subsDropped && bytes.Equal(sid, b.sid)
	if !isCached {
		b.addDelivered()
		rx.mu.Lock()
		b.sub = rx.subs.bySID[string(sid)]
		rx.mu.Unlock()
		b.sid, b.subsDropped = append(b.sid[:0], sid...), dropped
	}
	return b.sub
}

// addDelivered adds the uncounted messages to the subscription's count.
func (b *batch) addDelivered() {
	if b.uncounted > 0 {
		b.sub.delivered.Add(b.uncounted)
		b.uncounted = 0
	}
}

// handle handles a message that has arrived on c, a connection with subscriptions.
func (b *batch) handle(c *conn, op *wire.Op) {
	b.open()
	b.line = c
	s, from := b.find(op.SID), b.rx.delivery.sideOf(c)
	switch {
	case s != nil && s.merged != nil:
		b.merge(from, op)
	case from == merge.Spare: // the subscription has ended, or is not made there
	case s == nil:
		b.count++
		b.rx.counters.unknown.Add(1)
	default:
		b.deliver(op)
	}
}

// merge handles a message of a subscription that may be on two lines.
func (b *batch) merge(from merge.Side, op *wire.Op) {
	var hold *heldMessage
	isNew, needsKey := b.sub.merged.Classify(from, isNoResponders(op))
	if needsKey {
		isNew, hold = b.sub.merged.Receive(from, keyOf(op), len(op.Subject)+len(op.Reply)+len(op.Content), b.now())
	}
	if isNew && needsKey && from == merge.Spare {
		b.rx.replyLines.ahead.Store(b.line)
	}
	if isNew {
		b.deliver(op)
	}
	if hold != nil {
		hold.bytes = append(append(append(hold.bytes[:0], op.Subject...), op.Reply...), op.Content...)
		hold.subject, hold.reply, hold.header = len(op.Subject), len(op.Reply), op.HeaderLen
		b.holds = true
	}
}

// now returns one time for all messages of the batch.
func (b *batch) now() time.Time {
	if b.began.IsZero() {
		b.began = time.Now()
	}
	return b.began
}

// deliver calls the handler of the subscription that find has returned.
func (b *batch) deliver(op *wire.Op) {
	s := b.sub
	b.count++
	b.uncounted++
	s.handler(op)
	if s.limited.Load() {
		b.addDelivered()
		b.rx.endIfDelivered(s, s.delivered.Load())
	}
}

// IsFromSpare reports whether the spare line delivers the present message, before the own line. Only a handler may call it.
func (rx *receiver) IsFromSpare() bool {
	b := rx.delivery.batch
	wasHeld := b.line == nil
	return wasHeld || b.line == rx.delivery.spare && b.sub.merged.IsMerged()
}

func (b *batch) deliverHeld(s *subscription, m *heldMessage) {
	op := &wire.Op{Kind: wire.Msg, SID: []byte(s.sid), HeaderLen: m.header}
	op.Subject, op.Content = m.bytes[:m.subject], m.bytes[m.subject+m.reply:]
	if m.reply > 0 {
		op.Reply = m.bytes[m.subject:][:m.reply]
	}
	if m.header > 0 {
		op.Kind = wire.HMsg
	}
	if b.find(op.SID) == s { // it may have got its maximum
		b.deliver(op)
	}
}

func keyOf(op *wire.Op) merge.Key {
	return merge.KeyOf(op.Subject, op.Reply, op.Header(), op.Payload())
}

// isNoResponders reports whether a message is the status 503.
func isNoResponders(op *wire.Op) bool {
	return op.HeaderLen > 0 && len(op.Payload()) == 0 && bytes.HasPrefix(op.Header(), []byte("NATS/1.0 503"))
}

// DeliverHeld delivers the messages of a subscription that have arrived only on the spare line, if the own one is
// lost. Call it between SendUnsub and Unsubscribe, after the Flush. A handler must not call it.
func (rx *receiver) DeliverHeld(sid string) {
	rx.mu.Lock()
	s := rx.subs.bySID[sid]
	isMerged, isLost := s != nil && s.isMerged, !rx.established()
	rx.mu.Unlock()
	if !isMerged || !isLost {
		return
	}
	b := batch{rx: rx}
	b.open()
	defer b.close()
	if s.merged != nil {
		s.merged.DeliverHeld()
	}
}
