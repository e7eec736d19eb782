package subscriber

//vigil:pure

import (
	"time"

	"vigil/internal/jsapi"
)

// cursor is the position of a subscription with Replay in its stream, and the state of the consumer that delivers to
// it. It has no connection, lock or clock: replay passes in each delivery and status message, and does what the
// cursor returns.
//
// A consumer numbers its deliveries, so a gap in the numbers shows that a message was lost on the way. After a gap,
// and after every loss of the connection, a new consumer starts at the last message that we have received. The
// consumer delivers that message again if the stream still holds it. If a different message now has this sequence, the
// broker has lost the end of the stream, and has used the sequences again.
type cursor struct {
	// Fixed after construction.
	durable bool // the consumer is durable: the broker keeps the position, and delivers unacked messages again
	start   startPosition

	unacked unackedMsgs // of a durable consumer

	// The position.
	streamCreated time.Time // when the stream was created: see isNewStream
	streamStored  time.Time // when the last message was stored that the stream had at the start of the consumer
	mayBeNew      bool      // streamCreated has changed, and the message at lastSeq has not confirmed that the stream is the same
	lastDiffers   bool      // the last consumer has delivered another message with the sequence lastSeq
	lastSeq       uint64    // sequence of the last message received, or 0
	lastStored    int64     // when the broker stored that message, in Unix ns; before the first one, when we started
	checkedSeq    uint64    // up to this sequence, the stream has no more messages for us
	historyEnd    uint64    // the last sequence when we started; gaps before it may be from messages that were deleted earlier
	gapUnknown    bool      // it is unknown how many messages after checkedSeq were lost: do not count them
	byTime        bool      // only lastStored is valid until the next message: after FromTime, or if the stream has lost its end
	wholeStream   bool      // the subscription covers all subjects of the stream
	keepsAcked    bool      // the stream keeps messages after they were acked
	noStream      bool      // the stream did not exist when we started, so all its messages are new

	// The consumer that delivers.
	consumer       string // its name, or empty
	nextDelivery   uint64 // the number of its next delivery
	expectsLast    bool   // its first delivery may be the message at lastSeq again
	awaited        int    // number of messages that were requested and have not arrived
	received       int    // number of messages received since the last request
	bytesLeft      int    // what remains of max_bytes of the only open request; 0 if there are several, or no max_bytes
	mayHavePending bool   // when the last message was delivered, more may have been waiting in the stream
	hasPending     bool   // when the last message was delivered, more were waiting in the stream

	// Skipped sequences: the first one, and their number. The stream may have dropped these messages, or they have
	// other subjects. resolveSkipped finds out.
	skippedFrom, skipped uint64

	// The contents of the next EventCaughtUp. The numbers count from the start of the consumer.
	reportsCatchUp bool   // report when the backlog has arrived, since we had a position before
	backlog        uint64 // messages that existed when the consumer started, and have not arrived
	late           int64  // messages of the backlog that have arrived
	dropped        uint64 // maximum number of messages that the stream dropped before we received them
	recreated      bool   // the stream was deleted and created again
}

// addRequest counts a pull request.
func (c *cursor) addRequest(p *jsapi.Pull) {
	c.bytesLeft = 0
	if c.awaited == 0 {
		c.bytesLeft = p.MaxBytes
	}
	c.awaited += p.Batch
	c.received = 0
}

// countBytes subtracts the size of a delivery from max_bytes of the open request. If the delivery uses up the last byte,
// the request has ended, although nats-server sends no status message for that.
func (c *cursor) countBytes(size int) {
	if c.bytesLeft > 0 && c.bytesLeft == size {
		c.awaited = 0
	}
	c.bytesLeft = max(c.bytesLeft-size, 0)
}

// deliveryKind is the result of handleDelivery.
type deliveryKind uint8

const (
	newDelivery       deliveryKind = iota
	duplicateDelivery              // received before
	staleDelivery                  // from a consumer that we do not use any more
	outOfSync                      // a delivery was lost, or the stream has changed: create another consumer
)

// consumerConfig returns the start position for a new consumer, given the state of the stream. existing is the
// durable consumer that exists already, or nil. An existing consumer keeps its own position, and the result is not
// used.
func (c *cursor) consumerConfig(s *jsapi.Stream, existing *jsapi.Consumer) jsapi.ConsumerConfig {
	config := jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverSeq}
	c.expectsLast, c.mayHavePending = false, false
	c.backlog, c.late, c.skippedFrom, c.skipped = 0, 0, 0, 0
	c.keepsAcked = s.Config.Retention != jsapi.Interest && s.Config.Retention != jsapi.WorkQueue
	c.reportsCatchUp = !c.streamCreated.IsZero() || existing != nil
	isNewStream := existing == nil && c.isNewStream(s)
	c.mayBeNew = !isNewStream && existing == nil && c.reportsCatchUp && (c.mayBeNew || !c.streamCreated.Equal(s.Created))
	c.streamCreated, c.streamStored, c.gapUnknown, c.lastDiffers = s.Created, s.State.LastTime, false, false
	switch {
	case existing != nil:
		if c.byTime || c.nextDelivery == 0 || c.nextDelivery != existing.Delivered.Consumer+1 {
			c.checkedSeq = existing.Delivered.Stream // other programs have received messages meanwhile
		}
		c.countDropped(s)
		return config
	case !c.reportsCatchUp && c.noStream && c.start.kind == atEnd: // the stream is newer than the subscription, and so are all its messages
		c.gapUnknown = true
		config.DeliverPolicy = jsapi.DeliverAll
		return config
	case !c.reportsCatchUp:
		return c.moveToStart(s)
	case isNewStream:
		c.recreated, c.gapUnknown = true, true
		c.lastSeq, c.lastStored, c.checkedSeq, c.historyEnd = 0, 0, 0, 0
		config.DeliverPolicy = jsapi.DeliverAll // all its messages are newer than our last one
		return config
	case c.byTime || s.State.LastSeq < c.checkedSeq: // the stream may have lost its end, and use sequences again
		return c.startByTime()
	}
	c.countDropped(s)
	config.StartSeq = c.checkedSeq + 1
	if c.lastSeq > 0 && c.lastSeq >= s.State.FirstSeq {
		c.expectsLast, config.StartSeq = true, c.lastSeq
	}
	return config
}

// isNewStream reports whether s is another stream with the name of the one that we have read. Another creation time does
// not prove that: nats-server up to 2.14 may change it at a restart. The stream is the same if it still has a message
// from before our position, and has not become shorter.
func (c *cursor) isNewStream(s *jsapi.Stream) bool {
	switch {
	case c.mayBeNew && c.lastDiffers:
		return true
	case c.streamCreated.IsZero() || c.streamCreated.Equal(s.Created):
		return false
	}
	first := s.State.FirstTime
	hasOldMessage := s.State.Messages > 0 && !first.IsZero() && (!first.After(c.streamStored) || first.UnixNano() <= c.lastStored)
	return !hasOldMessage || s.State.LastSeq < c.checkedSeq
}

// startByTime returns the start of a consumer that delivers the messages stored after lastStored.
func (c *cursor) startByTime() jsapi.ConsumerConfig {
	c.byTime, c.gapUnknown = true, true
	c.lastSeq, c.checkedSeq = 0, 0
	startTime := time.Unix(0, c.lastStored+1).UTC()
	return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverTime, StartTime: &startTime}
}

// wouldSkip reports whether an existing durable consumer would skip messages of a stream that was deleted and created
// again. We may have created it with a position in the old stream, and lost the connection before we detected that.
func (c *cursor) wouldSkip(s *jsapi.Stream, existing *jsapi.Consumer) bool {
	return c.isNewStream(s) && existing.Delivered.Consumer == 0 && existing.Config.DeliverPolicy != jsapi.DeliverAll
}

// countDropped counts the messages after checkedSeq that the stream has dropped.
func (c *cursor) countDropped(s *jsapi.Stream) {
	if s.State.FirstSeq > c.checkedSeq+1 {
		if c.keepsAcked {
			c.dropped += s.State.FirstSeq - c.checkedSeq - 1
		}
		c.checkedSeq = s.State.FirstSeq - 1
	}
}

// consumerStarted sets the consumer that delivers from now on.
func (c *cursor) consumerStarted(made *jsapi.Consumer) {
	c.consumer, c.nextDelivery, c.awaited, c.received = made.Name, made.Delivered.Consumer+1, 0, 0
	c.backlog = made.NumPending
}

// handleDelivery classifies a delivery, and moves the position if it is new. For a durable consumer, reply is the ack
// subject.
func (c *cursor) handleDelivery(d *jsapi.Delivery, reply string) deliveryKind {
	if string(d.Consumer) != c.consumer {
		return staleDelivery
	}
	if c.awaited > 0 {
		c.awaited--
	}
	c.received++
	if c.durable {
		isNext := d.ConsumerSeq == c.nextDelivery // no other program has received a message since the last one
		c.nextDelivery = d.ConsumerSeq + 1
		if !c.unacked.add(d, reply) { // a broker that crashed may have lost the ack
			c.countBacklog(d)
			return duplicateDelivery
		}
		if isNext {
			c.countSkipped(d)
		}
		c.advance(d)
		return newDelivery
	}
	switch {
	case d.ConsumerSeq < c.nextDelivery:
		return staleDelivery // a copy, while the client moves from one server to another
	case d.ConsumerSeq > c.nextDelivery:
		return outOfSync
	}
	c.nextDelivery++
	if c.expectsLast {
		c.expectsLast = false
		if d.StreamSeq == c.lastSeq {
			if d.Stored != c.lastStored {
				c.byTime, c.lastDiffers = true, true
				return outOfSync
			}
			c.mayBeNew = false
			c.countBacklog(d)
			return duplicateDelivery
		}
	}
	if d.StreamSeq <= c.lastSeq {
		c.countBacklog(d)
		return duplicateDelivery
	}
	c.countSkipped(d)
	c.advance(d)
	return newDelivery
}

// countSkipped counts the sequences between the last message and this one, if there are any. The stream has dropped
// these messages, or they have other subjects.
func (c *cursor) countSkipped(d *jsapi.Delivery) {
	if !c.keepsAcked || c.gapUnknown || d.StreamSeq <= c.checkedSeq+1 {
		return
	}
	n := d.StreamSeq - c.checkedSeq - 1
	switch {
	case c.wholeStream && c.checkedSeq >= c.historyEnd:
		c.dropped += n
	case c.mayHavePending:
		if c.skipped == 0 {
			c.skippedFrom = c.checkedSeq + 1
		}
		c.skipped += n
	}
}

// resolveSkipped counts the skipped messages that the stream has dropped: those before first, the stream's first
// sequence.
func (c *cursor) resolveSkipped(first uint64) {
	if first > c.skippedFrom {
		c.dropped += min(c.skipped, first-c.skippedFrom)
	}
	c.skippedFrom, c.skipped = 0, 0
}

// advance moves the position to a new message.
func (c *cursor) advance(d *jsapi.Delivery) {
	c.lastSeq, c.lastStored, c.checkedSeq = d.StreamSeq, d.Stored, d.StreamSeq
	c.byTime, c.gapUnknown, c.mayBeNew = false, false, false
	c.hasPending = d.Pending > 0
	c.mayHavePending = c.hasPending || c.durable || c.awaited == 0
	if c.backlog > 0 {
		c.late++
	}
	c.countBacklog(d)
}

// releasePrefetched releases the prefetched messages, to be delivered again. It keeps the message that the program
// handles now, or will handle next.
func (c *cursor) releasePrefetched() {
	if len(c.unacked.unhandled) > 1 {
		c.unacked.release(1)
		first := c.unacked.unhandled[0]
		c.lastSeq, c.lastStored, c.checkedSeq = first.seq, first.stored, first.seq
	}
}

// countBacklog subtracts a delivery from the backlog.
func (c *cursor) countBacklog(d *jsapi.Delivery) {
	if c.backlog > 0 {
		c.backlog--
	}
	if d.Pending == 0 {
		c.backlog = 0
	}
}

// handleStatus handles a status message of the consumer. It returns false if another consumer is needed.
func (c *cursor) handleStatus(s *jsapi.Status) bool {
	switch s.Kind {
	case jsapi.Idle:
		if c.durable || s.ConsumerSeq == 0 {
			return true
		}
		if s.ConsumerSeq >= c.nextDelivery {
			return false // its last delivery was lost
		}
		if s.ConsumerSeq == c.nextDelivery-1 && s.StreamSeq > c.checkedSeq {
			c.checkedSeq, c.byTime, c.gapUnknown = s.StreamSeq, false, false
		}
		return true
	case jsapi.Over, jsapi.TooBig:
		if s.Left < 0 || s.Left > c.awaited {
			s.Left = c.awaited
		}
		c.awaited -= s.Left
		return true
	}
	return false
}

// takeReport returns the contents of the next EventCaughtUp, and resets them. ok is false while the backlog has not
// arrived, or if there is nothing to report. Messages that the stream dropped while we read are reported only if
// isCheckDue is true. The caller sets it from time to time, so that one event reports many of them.
func (c *cursor) takeReport(isCheckDue bool) (report catchUpReport, ok bool) {
	missing := c.dropped > 0 || c.recreated
	hasCaughtUp := c.consumer != "" && c.backlog == 0
	isReportDue := c.reportsCatchUp || missing && isCheckDue
	if !hasCaughtUp || !isReportDue {
		return report, false
	}
	report = catchUpReport{c.late, int64(c.dropped), c.recreated}
	c.reportsCatchUp, c.late, c.dropped, c.recreated = false, 0, 0, false
	return report, report != catchUpReport{}
}

// catchUpReport has the contents of an EventCaughtUp.
type catchUpReport struct {
	late      int64 // messages that arrived late
	dropped   int64 // maximum number of messages that were lost
	recreated bool  // the stream was created again; the messages lost with the old one are not counted
}
