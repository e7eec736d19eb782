package position

import (
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// Cursor is the position of a subscription with Replay in its stream, and the state of the consumer that delivers to it.
//
// A consumer numbers its deliveries, so a gap in the numbers shows that a message was lost on the
// way. After a gap, and after every loss of the connection, a new consumer starts at the last
// message that we have received.
type Cursor struct {
	// Fixed after construction.
	durable bool // the server keeps the position, and delivers unacked messages again

	durableCursor
	pullCount

	// The stream.
	identity Identity
	coverage
	noStream bool // it did not exist when we started, so all its messages are new

	// Where the next consumer starts.
	start      Start  // of the first one
	lastSeq    uint64 // sequence of the last message received, or 0
	lastStored int64  // when it was stored, in Unix ns; before the first message, when we started
	startSeq   uint64 // the first sequence that concerns us
	// byTime is set if only lastStored is valid until the next message: after FromTime, or if the
	// stream has lost its end.
	byTime bool
	// skipsLast is set if the next consumer must begin after our last message. Through a service
	// import, nats-server ends a request at an empty message, so each new consumer would stop there.
	skipsLast bool
	delay     delayedStart
	// passed is the position before it went back, until the next new message. Otherwise it is zero.
	passed ID

	// The consumer that delivers.
	consumer       string // its name, or empty
	nextDelivery   uint64 // the number of its next delivery
	oldHeartbeatAt uint64 // nextDelivery at its latest heartbeat that lacked deliveries, or 0
	hasPending     bool   // at the last delivery, more messages waited in the stream
	// mayLag is set in a replicated stream. The consumer's replica may lack the end of the backlog,
	// and counts only its own messages as pending. So the position must reach that end.
	mayLag bool

	// What was missed: see gaps.go.
	ledger      ledger
	announced   announcements
	readiness   readiness
	clock       serverClock
	catchUp     catchUp
	nextCheckAt time.Time // no state of the stream is requested before that
}

// NewCursor returns a Cursor without a position.
func NewCursor(isDurable bool, start Start) Cursor { return Cursor{durable: isDurable, start: start} }

// Identity returns the part that all readers have.
func (c *Cursor) Identity() *Identity { return &c.identity }

// ID identifies a message in a stream. The sequence is not enough: a server that has lost the
// end of a stream uses its sequences again.
type ID struct {
	seq    uint64
	stored int64 // when the stream stored it, in ns since 1970
}

// IDOf returns the ID of a delivered message.
func IDOf(d *jsapi.Delivery) ID { return ID{d.StreamSeq, d.Stored} }

// Sequence returns the message's sequence in its stream.
func (id ID) Sequence() uint64 { return id.seq }

// DeliverySize returns the bytes that the server counts for max_bytes.
func DeliverySize(op *wire.Op) int {
	return len(op.Subject) + len(op.Reply) + len(op.Content) - len("\r\n")
}

// DeliveryKind is the result of HandleDelivery.
type DeliveryKind uint8

// The kinds.
const (
	NewDelivery       DeliveryKind = iota
	DuplicateDelivery              // received before
	StaleDelivery                  // from a consumer that we do not use any more
	OutOfSync                      // a delivery was lost, or the stream has changed
)

// HandleDelivery classifies the delivery d in op, and moves the position if it is new. For a durable consumer, reply is
// the ack subject. isStray means that a consumer without acks has delivered another subject.
func (c *Cursor) HandleDelivery(op *wire.Op, d *jsapi.Delivery, reply string, isStray bool, now time.Time) DeliveryKind {
	kind := OutOfSync
	if !isStray || string(d.Consumer) != c.consumer {
		kind = c.handleDelivery(d, reply, now)
	}
	if kind == StaleDelivery {
		return kind
	}
	size := DeliverySize(op)
	c.countBytes(size)
	isRepeat := kind == DuplicateDelivery && !c.durable
	c.skipsLast = isRepeat && len(op.Content) == len("\r\n")
	if kind == NewDelivery || isRepeat { // a message that has returned can be the newest
		c.identity.advance(IDOf(d), size)
	}
	return kind
}

func (c *Cursor) handleDelivery(d *jsapi.Delivery, reply string, now time.Time) DeliveryKind {
	if string(d.Consumer) != c.consumer {
		return StaleDelivery
	}
	c.countMessage()
	var kind DeliveryKind
	var unseen uint64
	if c.durable {
		kind, unseen = c.classifyDurable(d, reply)
	} else {
		kind = c.classify(d)
	}
	if kind == StaleDelivery || kind == OutOfSync {
		return kind
	}
	if kind == NewDelivery {
		c.receive(d)
	}
	endsRedeliveries := d.StreamSeq > c.ledger.position && d.Times == 1
	c.recordDelivery(d, unseen, now)
	if c.durable {
		c.order.handleDelivery(d, now)
	}
	c.hasPending = d.Pending > 0
	c.checkReady(now)
	if c.durable && !c.order.allows(d.StreamSeq) {
		c.earlyEnds.add(d.StreamSeq, endsRedeliveries, c.catchUp.isLast(d))
		return kind
	}
	if endsRedeliveries {
		c.ledger.endRedeliveries()
	}
	if c.catchUp.isLast(d) {
		c.endBacklog(now)
	}
	return kind
}

// classify is for a consumer without acks, which delivers each message once.
func (c *Cursor) classify(d *jsapi.Delivery) DeliveryKind {
	switch {
	case d.ConsumerSeq < c.nextDelivery && d.Stored <= c.lastStored:
		return StaleDelivery // a copy, while the client moves from one server to another
	case d.ConsumerSeq != c.nextDelivery || c.identity.needsRestart: // a lower number is from a restored consumer
		return OutOfSync
	}
	isAccepted := c.identity.accepts(d, c.last())
	if !isAccepted {
		return OutOfSync
	}
	c.nextDelivery++
	isBeforeStart := c.byTime && d.Stored <= c.lastStored // from a replica that was behind
	if d.StreamSeq <= c.lastSeq || isBeforeStart {
		return DuplicateDelivery
	}
	if c.hasReturned(d) { // the gap before it was passed, too
		c.lastSeq, c.lastStored, c.byTime = d.StreamSeq, d.Stored, false
		c.dropAnnouncements()
		c.ledger.pass(d.StreamSeq, noneOfOurs)
		return DuplicateDelivery
	}
	return NewDelivery
}

func (c *Cursor) last() ID { return ID{c.lastSeq, c.lastStored} }

// hasReturned reports whether the reader had passed this message before its position went back. Only a copied message
// can return: one of a mirror, or one that is older than its stream. So a clock that has gone back hides no other.
func (c *Cursor) hasReturned(d *jsapi.Delivery) bool {
	hasPassed := d.StreamSeq <= c.passed.seq && d.Stored <= c.passed.stored
	return hasPassed && (c.isMirror || d.Stored < c.identity.created.UnixNano())
}

// receive records a new message.
func (c *Cursor) receive(d *jsapi.Delivery) {
	isExpected := c.ledger.receiveAgain(d.StreamSeq)
	isReused := c.identity.handleNew(d, c.last(), isExpected)
	c.recordBreak()
	if isReused {
		c.ledger.restartAt(d.StreamSeq - 1)
	}
	c.lastSeq = d.StreamSeq
	c.lastStored = d.Stored
	c.byTime = false
	c.passed = ID{}
	c.catchUp.countNew(d)
}

// HandleStatus handles a status message of the consumer. It returns false if another consumer is
// needed. expiry is when the last pull request was due to end.
func (c *Cursor) HandleStatus(s *jsapi.Status, expiry, now time.Time) bool {
	c.skipsLast = false
	switch s.Kind {
	case jsapi.Idle:
		if c.durable && s.ConsumerSeq >= c.nextDelivery {
			c.sharing.uncounted = s.ConsumerSeq
		}
		if !c.durable && s.ConsumerSeq >= c.nextDelivery {
			return false // its last delivery was lost
		}
		if !c.durable && s.StreamSeq > 0 && s.ConsumerSeq+1 < c.nextDelivery {
			// A delivery may have overtaken one heartbeat. The second shows that a restore has taken the consumer back.
			isSecond := c.oldHeartbeatAt == c.nextDelivery
			c.oldHeartbeatAt = c.nextDelivery
			return !isSecond
		}
		c.follow(jsapi.Position{Consumer: s.ConsumerSeq, Stream: s.StreamSeq}, now)
		if !c.durable && s.ConsumerSeq == c.nextDelivery-1 {
			c.endBacklog(now)
		}
		return true
	case jsapi.Over, jsapi.TooBig:
		c.endRequest(s.Left)
		c.hasPending = c.hasPending || s.Kind == jsapi.TooBig // the stream may remove that message before the next request
		if c.awaited == 0 {
			c.readiness.delay(now.Add(min(expiry.Sub(now), 0))) // the status may be late
		}
		return true
	}
	return false
}

// LeaveConsumer makes the Cursor ignore further deliveries of its consumer, and returns the name.
func (c *Cursor) LeaveConsumer() (name string) {
	name, c.consumer = c.consumer, ""
	return name
}

// Backlog returns the number of messages that are known to wait outside the queue. isCurrent is false while the end of
// the backlog is unknown.
func (c *Cursor) Backlog() (outside uint64, isCurrent bool) {
	outside = uint64(c.unacked.early) + c.lastPending
	if c.missing.size > 0 && !c.isMissingGone {
		outside++
	}
	return outside, c.catchUp.phase != awaitsEnd && c.catchUp.phase != awaitsBacklog && c.sharing.uncounted == 0
}

// HandleCount is called when the queue has got its count from a state of the consumer.
func (c *Cursor) HandleCount(consumer *jsapi.Consumer) {
	c.lastPending = 0
	if consumer.Delivered.Consumer >= c.sharing.uncounted {
		c.sharing.uncounted = 0
	}
}
