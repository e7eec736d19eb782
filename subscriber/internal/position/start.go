package position

import (
	"math"
	"time"

	"vigil/internal/protocol/jsapi"
)

// This file has the Cursor's decisions at the start of a consumer, in the order of the calls.

// BeginStart is called before the request for the stream.
func (c *Cursor) BeginStart() *Inquiry { return c.identity.BeginStart() }

// BeforeConsumerRequest is called before the request for the durable consumer.
func (c *Cursor) BeforeConsumerRequest(q *Inquiry) { q.nextDelivery = c.nextDelivery }

// HandleNoStream is called if the stream does not exist.
func (c *Cursor) HandleNoStream() { c.noStream = true }

// HasPosition reports whether the Cursor has a position in a stream.
func (c *Cursor) HasPosition() bool { return c.identity.hasPosition() }

func (c *Cursor) place() place { return place{c.last(), c.ledger.position} }

func (c *Cursor) isNewStream(s *jsapi.Stream) bool { return c.identity.isNew(s, c.place()) }

// startsWithLast reports whether a new consumer begins with our last message.
func (c *Cursor) startsWithLast(s *jsapi.Stream) bool {
	return c.lastSeq > 0 && c.lastSeq >= s.State.FirstSeq && !c.skipsLast
}

// Plan prepares q.Run. existing is the durable consumer, or nil; isOurs means that it has the settings of Durable. Plan
// returns an error for a foreign one that would skip messages.
func (c *Cursor) Plan(q *Inquiry, s *jsapi.Stream, existing *jsapi.Consumer, isOurs bool, conn Connection) error {
	if existing != nil && !isOurs && existing.IsAheadOf(s) {
		return refuseAhead(existing, s)
	}
	c.identity.plan(q, s, existing, conn, c.isNewStream(s))
	q.isDue = q.isDue && c.HasPosition() && (q.isNew || c.identity.needsCheck(s, !c.durable && c.startsWithLast(s)))
	q.isConsumerBehind = existing != nil && c.isBehind(existing)
	if c.durable && (existing == nil || q.isConsumerBehind) {
		q.hasKeptRunning = false
	}
	q.isTrusted = c.durable && q.hasKeptRunning
	return nil
}

// MustDelete reports whether q has proved that Durable's own consumer would skip messages.
func (c *Cursor) MustDelete(q *Inquiry) bool {
	q.deletion = q.proveSkipping(c.sharing.hasOtherRead(q.consumer, q.nextDelivery, c.nextDelivery))
	return q.deletion != noProof
}

// Conclude applies the result of q. stays is the durable consumer that still exists, or nil.
func (c *Cursor) Conclude(q *Inquiry, stays *jsapi.Consumer) {
	switch {
	case q.deletion != noProof && q.verdict.kind == endLost:
		q.verdict.firstNew = min(q.verdict.firstNew, q.consumer.FinishedTo()+1) // older messages may be unfinished
	case q.deletion == isAhead:
		c.continueAtEnd(q.stream, aheadError(q.consumer, q.stream))
	}
	if u := &c.unacked; stays == nil && u.followers > 0 && c.lastSeq > u.unhandled[0].seq { // the current batch may still fail
		c.lastSeq, c.lastStored = u.unhandled[0].seq, u.unhandled[0].stored
	}
	lostEnd := c.identity.end
	switch c.identity.conclude(q, stays, c.skipsLast) {
	case skipLast:
		c.skipsLast = true
	case byTime:
		c.byTime = c.byTime || stays == nil && c.lastStored > 0 // without a time, it would start before FromSequence
	case goBack:
		c.goBack(q.verdict, lostEnd, q.stream, stays)
	}
}

// goBack moves the position to the first message that was stored after the stream had lost its end.
func (c *Cursor) goBack(v endVerdict, lostEnd knownEnd, s *jsapi.Stream, existing *jsapi.Consumer) {
	c.ledger.loss.err = errLostEnd
	c.unacked.dropNaksFrom(v.firstNew) // or the ledger would pass their sequences, and overlook a loss there
	switch {
	case existing != nil && v.isSkippedBy(existing, s):
		c.ledger.loss.err = skippedError(existing, s, v.firstNew, lostEnd)
		c.unacked.clearAckSubjects() // they may ack new messages that another program has
	case v.firstNew == 0:
		c.byTime = c.lastStored > 0 || c.durable
	case v.firstNew <= max(c.lastSeq, c.startSeq):
		c.expectReturns(lostEnd)
		c.restartAt(v.firstNew-1, s)
	default: // it has lost only messages after our last one
		c.dropAnnouncements()
		c.ledger.restartAt(min(c.ledger.position, v.firstNew-1))
	}
}

// expectReturns is called before the position goes back. A mirror, or a restore that still runs, then brings the
// same messages again. Durable leaves them to its consumer.
func (c *Cursor) expectReturns(lostEnd knownEnd) {
	switch {
	case c.durable || c.passed.seq > 0:
	case c.byTime:
		c.passed = ID{math.MaxUint64, c.lastStored}
	default:
		c.passed = ID{max(c.lastSeq, c.startSeq-1), max(c.lastStored, lostEnd.stored)}
	}
}

// Settings are those of one start.
type Settings struct {
	Subject     string
	IsForeign   bool      // we must not change the consumer
	MaxPrefetch int       // the highest max_ack_pending that we may set
	RequestedAt time.Time // of the request for the stream
}

// useStream applies the state of the stream. It reports whether the Cursor has a position in this stream.
func (c *Cursor) useStream(s *jsapi.Stream, isExisting bool, with Settings, now time.Time) (continues bool) {
	hadPosition := c.HasPosition()
	continues = hadPosition && !c.isNewStream(s)
	c.isForeign, c.prefetch.limit = with.IsForeign, with.MaxPrefetch
	c.setWhole(s.Config.IsEachSequenceIn(with.Subject), now)
	if !isExisting || hadPosition && !continues {
		c.unacked.clearAckSubjects()
	}
	reason := noCatchUp
	if hadPosition || isExisting {
		reason = laterStart
	}
	switch {
	case continues || !hadPosition:
	case s.Config.Mirror != nil: // a new mirror may have another origin or filter, whose old messages are new to us
		c.passed = ID{}
	default: // a restore shows an empty stream at first
		c.expectReturns(c.identity.end)
	}
	c.identity.enter(s, continues, isExisting)
	c.catchUp.begin(reason)
	c.catchUp.end = s.State.LastSeq
	c.keepsAcked = !s.Config.DeletesAcked()
	c.isMirror = s.Config.Mirror != nil
	c.mayLag = s.IsReplicated()
	c.clock.set(s.Timestamp, with.RequestedAt)
	if reason != noCatchUp || c.start.kind != atEnd { // otherwise no earlier message concerns us
		c.readiness.interrupt(with.RequestedAt)
	}
	return continues
}

// NewConsumer returns the start of a new consumer. answeredAt is when s arrived.
func (c *Cursor) NewConsumer(s *jsapi.Stream, with Settings, answeredAt, now time.Time) jsapi.ConsumerConfig {
	hadPosition := c.HasPosition()
	c.backdateStart(s, answeredAt)
	continues := c.useStream(s, false, with, now)
	if !hadPosition {
		return c.moveToStart(s, with.RequestedAt)
	}
	switch c.identity.beforeNewConsumer(s, c.place(), continues, c.byTime) {
	case startOver:
		c.ledger.loss.err = errStreamRecreated
		c.lastStored = 0
		return c.startAtBeginning(s)
	case byTime:
		return c.startByTime(s)
	}
	c.expectMissing()
	c.passRemoved(s, math.MaxUint64, with.RequestedAt)
	config := jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverSeq, StartSeq: max(c.startSeq, c.lastSeq+1)}
	if c.startsWithLast(s) {
		config.StartSeq = c.lastSeq
		c.identity.expectLast(s)
	}
	return config
}

// moveToStart sets the first position of the cursor, and returns the start of the first consumer.
func (c *Cursor) moveToStart(s *jsapi.Stream, now time.Time) jsapi.ConsumerConfig {
	// nats-server 2.9 does not send its time.
	isFuture := !s.Timestamp.IsZero() && c.start.time.After(s.Timestamp)
	switch {
	case s.Config.Retention == jsapi.WorkQueue:
		return c.startAtBeginning(s)
	case c.start.kind == atEnd && c.noStream: // the stream is newer than the subscription
		return c.startAtBeginning(s)
	case c.start.kind == atEnd || isFuture:
		c.restartAt(s.State.LastSeq, s)
	case c.start.kind == atSequence:
		c.restartAt(c.start.seq-1, s)
		c.historyEnd = 0 // the program expects each message from there on
		c.passRemoved(s, math.MaxUint64, now)
	case c.start.kind == atTime && c.start.time.After(time.Unix(0, 0)):
		c.lastStored = c.start.time.UnixNano() - 1 // the consumer starts after lastStored
		return c.startByTime(s)
	default: // the beginning, or a time before all messages
		c.restartAt(s.State.FirstKept()-1, s)
	}
	if c.ledger.position == s.State.LastSeq {
		c.lastStored = s.Timestamp.UnixNano()
	}
	return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverSeq, StartSeq: c.startSeq}
}

// restartAt sets a position that does not follow from the last one.
func (c *Cursor) restartAt(position uint64, s *jsapi.Stream) {
	c.dropAnnouncements()
	c.ledger.restartAt(position)
	c.startSeq = position + 1
	c.lastSeq = 0
	c.lastAdmitted = ID{}
	c.missing = gap{}
	c.byTime = false
	c.historyEnd = 0
	if s.State.Holes() > 0 {
		c.historyEnd = s.State.LastSeq
	}
	c.removedBefore = s.State.Removed()
}

func (c *Cursor) startAtBeginning(s *jsapi.Stream) jsapi.ConsumerConfig {
	c.restartAt(s.State.FirstKept()-1, s)
	return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverAll}
}

// startByTime returns the start of a consumer that delivers the messages stored after lastStored.
// ConsumerStarted learns its sequence.
func (c *Cursor) startByTime(s *jsapi.Stream) jsapi.ConsumerConfig {
	c.restartAt(0, s)
	c.byTime = true
	c.historyEnd = s.State.LastSeq
	startTime := time.Unix(0, c.lastStored+1).UTC()
	return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverTime, StartTime: &startTime}
}

// ConsumerStarted sets the consumer that delivers from now on. It returns the ack subjects of the handled messages whose
// acks a durable consumer may lack.
func (c *Cursor) ConsumerStarted(made *jsapi.Consumer, now time.Time) (acksToRepeat []string) {
	c.sharing.consumerStarted(made, c.nextDelivery)
	c.prefetch.wasRaised = false
	beforeStart := noneOfOurs
	if c.delay.isActive() { // the stream may have removed messages since backdateStart
		beforeStart = mayBeUnseen
	}
	c.delay.end()
	c.consumer = made.Name
	c.oldHeartbeatAt = 0
	c.identity.resume()
	c.nextDelivery = made.Delivered.Consumer + 1
	c.awaited = 0
	c.received = 0
	c.hasPending = made.NumPending > 0
	c.readiness.delay(now) // until the first request
	c.catchUp.redeliveryEnd = 0
	if c.lacksDelivered(made) {
		c.catchUp.redeliveryEnd = made.Delivered.Stream
	}
	c.reclaim.last = c.catchUp.redeliveryEnd
	c.catchUp.inherited = 0
	if c.lastSeq == 0 {
		c.catchUp.inherited = made.Unacked
	}
	if c.byTime {
		c.ledger.pass(made.Delivered.Stream, beforeStart)
	}
	if c.needsEvidence(c.ledger.position) {
		c.ledger.addProof(c.announced.announce(made.NumPending, c.clock.at(now)))
	}
	if c.durable && !made.ShowsPosition() { // a heartbeat would turn all before its start into a gap
		c.mayLag = false
	}
	c.awaitBacklog(c.hasAllOf(made), now)
	if !c.durable {
		return nil
	}
	return c.durableStarted(made)
}

// hasAllOf reports whether a consumer has no more messages for us.
func (c *Cursor) hasAllOf(consumer *jsapi.Consumer) bool {
	return consumer.NumPending == 0 && !c.lacksDelivered(consumer)
}
