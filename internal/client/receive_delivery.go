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
	mu     fairMutex
	second *conn // the second line, or nil; changed with Client.mu held, too
	memory merge.Memory

	// These are set for the supervisor, and cleared when it compares the lines.
	isFull    atomic.Bool // memory is full
	hasAnswer atomic.Bool // the second server has confirmed or refused a subscription, or sent an awaited PONG
}

// fairMutex is a lock that goroutines get in the order of their calls. It is held while a slow program delays a reader.
// With a sync.Mutex, that reader could get it again first, and the clock of package synctest would stop.
type fairMutex chan struct{}

func (m fairMutex) Lock()   { m <- struct{}{} }
func (m fairMutex) Unlock() { <-m }

// heldMessage is a message of the second line, with memory of its own.
type heldMessage struct {
	bytes                  []byte // subject, reply subject and content
	subject, reply, header int    // their lengths
}

// batch delivers several messages, and then calls AfterRead. One goroutine uses it.
type batch struct {
	client *Client
	began  time.Time // when the batch locked delivery.mu, if it has needed the time
	isOpen bool      // the batch holds delivery.mu
	count  int64     // messages for Stats.InMessages
	holds  bool      // a message was held
	line   *conn     // the connection on which the messages have arrived; nil for held ones

	// Most messages are for the same subscription as the previous one, so the batch seldom needs Client.mu to find it.
	sub         *subscription
	sid         []byte
	subsDropped int64 // counters.subsDropped when sub was found; sub is valid while that is the same
	uncounted   int64 // messages that were delivered to sub and are not in its count yet
}

// open locks delivery.mu, unless the batch holds it.
func (b *batch) open() {
	if !b.isOpen {
		b.client.delivery.mu.Lock()
		b.isOpen, b.began = true, time.Time{}
		b.client.passOwnMessages()
	}
}

// close passes the messages on, and unlocks delivery.mu.
func (b *batch) close() {
	if !b.isOpen {
		return
	}
	cl := b.client
	b.addDelivered()
	if b.line != nil {
		cl.silence.recordRead(b.line == cl.delivery.second, b.holds)
	}
	if b.count > 0 {
		cl.counters.inMessages.Add(b.count)
		cl.cfg.AfterRead()
	}
	if b.holds && cl.delivery.memory.IsFull() {
		cl.delivery.isFull.Store(true)
		signal(cl.wake)
	}
	b.isOpen, b.count, b.holds, b.line = false, 0, false, nil
	cl.delivery.mu.Unlock()
}

// find returns the subscription with a sid, or nil.
func (b *batch) find(sid []byte) *subscription {
	cl := b.client
	dropped := cl.counters.subsDropped.Load()
	isCached := b.sub != nil && dropped == b.subsDropped && bytes.Equal(sid, b.sid)
	if !isCached {
		b.addDelivered()
		cl.mu.Lock()
		b.sub = cl.subs.bySID[string(sid)]
		cl.mu.Unlock()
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
	cl := b.client
	b.open()
	b.line = c
	s, isSecond := b.find(op.SID), c == cl.delivery.second
	switch {
	case s == nil && isSecond: // the main line counts it
	case s == nil:
		b.count++
		cl.counters.unknown.Add(1)
	case s.merge == nil && isSecond && s.queue == "": // the subscription has just left the second line
	case s.merge != nil && isSecond && isNoResponders(op): // it sends no requests, so a program has published this
	case s.merge == nil || isNoResponders(op):
		b.deliver(op)
	case isSecond:
		b.handleSecond(op)
	default:
		isNew := s.merge.FromMain(keyOf(op), b.now())
		if isNew {
			b.deliver(op)
		}
	}
}

// now returns one time for all messages of the batch.
func (b *batch) now() time.Time {
	if b.began.IsZero() {
		b.began = time.Now()
	}
	return b.began
}

// handleSecond handles a message of the second line.
func (b *batch) handleSecond(op *wire.Op) {
	deliver, hold := b.sub.merge.FromSecond(keyOf(op), len(op.Subject)+len(op.Reply)+len(op.Content), b.now())
	if deliver {
		b.deliver(op)
	}
	if hold != nil {
		hold.bytes = append(append(append(hold.bytes[:0], op.Subject...), op.Reply...), op.Content...)
		hold.subject, hold.reply, hold.header = len(op.Subject), len(op.Reply), op.HeaderLen
		b.holds = true
	}
}

// deliver calls the handler of the subscription that find has returned.
func (b *batch) deliver(op *wire.Op) {
	s := b.sub
	b.count++
	b.uncounted++
	s.handler(op)
	if s.limited.Load() {
		b.addDelivered()
		b.client.endIfDelivered(s, s.delivered.Load())
	}
}

// deliverTo returns a function that delivers held messages of s. The batch must be open.
func (b *batch) deliverTo(s *subscription) func(*heldMessage) {
	return func(m *heldMessage) {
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
}

func keyOf(op *wire.Op) merge.Key {
	return merge.KeyOf(op.Subject, op.Reply, op.Header(), op.Payload())
}

// isNoResponders reports whether a message is the status 503. It has no copy: it comes only on the line that has sent
// the request.
func isNoResponders(op *wire.Op) bool {
	return op.HeaderLen > 0 && len(op.Payload()) == 0 && bytes.HasPrefix(op.Header(), []byte("NATS/1.0 503"))
}

// DeliverHeld delivers the messages of a subscription that have arrived only on the second line, if the main one is
// lost. Call it between SendUnsub and Unsubscribe, after the Flush. A handler must not call it.
func (cl *Client) DeliverHeld(sid string) {
	cl.mu.Lock()
	s := cl.subs.bySID[sid]
	isMerged, isLost := s != nil && s.merge != nil, !cl.established()
	cl.mu.Unlock()
	if !isMerged || !isLost {
		return
	}
	b := batch{client: cl}
	b.open()
	defer b.close()
	if s.merge != nil {
		s.merge.DeliverHeld(b.deliverTo(s))
	}
}
