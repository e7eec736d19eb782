package position

import (
	"fmt"
	"slices"
	"time"

	"vigil/internal/protocol/jsapi"
)

// This file has the Cursor's decisions at the start of a durable consumer that exists.

// ContinueWith applies its position. For hasLastAcked, see KeepsLastAcked.
func (c *Cursor) ContinueWith(s *jsapi.Stream, existing *jsapi.Consumer, with Settings, hasLastAcked bool, now time.Time) {
	hasRead, requestedAt := c.nextDelivery > 0, with.RequestedAt
	c.checkLaterConsumer(s, existing, now)
	continues := c.useStream(s, true, with, now)
	firstReturned, lastReturned := c.unacked.returnedAfter(c.ledger.position)
	reached := max(c.ledger.position, lastReturned)
	isBehind := c.isBehind(existing)
	hasSkipped := isBehind && existing.Delivered.Stream > reached
	if isBehind { // after a crash, the forgotten deliveries may have announced messages that were never stored
		c.dropAnnouncements()
	}
	next := goOn
	if hasRead {
		next = c.identity.beforeOldConsumer(s, c.place(), continues, hasSkipped)
	}
	switch {
	case !hasRead:
		c.takeOver(s, existing, hasLastAcked)
		c.identity.awaitDelivered(existing, s)
	case next == takeOver:
		c.takeOver(s, existing, hasLastAcked)
	case existing.Delivered.Consumer >= c.nextDelivery:
		c.passUnseenOf(existing, int(existing.Delivered.Consumer+1-c.nextDelivery))
	}
	c.checkMissing(c.missing.to, false) // a report of this outage needs a proof for them, too
	c.passRemoved(s, firstReturned-1, requestedAt)
	c.passUnseen(lastReturned)
	c.passTo(existing.Delivered.Stream, 0, requestedAt)
	c.startSeq = max(c.startSeq, existing.FinishedTo()+1)
}

// isBehind reports whether a consumer has forgotten deliveries: it was created again, reset or restored.
func (c *Cursor) isBehind(existing *jsapi.Consumer) bool {
	return existing.Delivered.Consumer+1 < c.nextDelivery
}

// passUnseenOf is called if the consumer has made deliveries that did not reach us. After the last
// one that max_deliver allows, a message stays in the stream, but never comes. A new run cannot see
// a message that reached that limit before its start.
func (c *Cursor) passUnseenOf(existing *jsapi.Consumer, deliveries int) {
	c.passUnseen(existing.Delivered.Stream)
	limit := existing.Config.MaxDeliver
	if limit > 0 && (deliveries >= limit || existing.Redelivered > 0) {
		c.ledger.loss.isUnknown = true
	}
}

func (c *Cursor) passUnseen(to uint64) {
	if to > c.ledger.position {
		c.dropAnnouncements()
		c.ledger.pass(to, mayBeUnseen)
	}
}

// takeOver begins the ledger at the position that only the consumer has.
//
// Acks have led there, or a removal while no program was reading. In the second case, the stream
// lacks the message at that position. For a reader of some subjects, it may lack any earlier one:
// the consumer has then continued over other subjects. hasLastAcked excludes that: see KeepsLastAcked.
func (c *Cursor) takeOver(s *jsapi.Stream, existing *jsapi.Consumer, hasLastAcked bool) {
	position := existing.FinishedTo()
	c.restartAt(position, s)
	c.historyEnd = 0 // the consumer is older than these holes
	c.removedBefore = 0
	if existing.NumPending == 0 && existing.Unacked == 0 { // a start by time need not repeat the stream
		c.lastStored = max(c.lastStored, endOf(s).stored)
	}
	from := max(existing.Config.StartSeq, 1)
	if c.isWhole || hasLastAcked {
		from = max(from, position)
	}
	if from <= position {
		c.ledger.addOpen(gap{from, position, position - from + 1, mayBeUnseen})
	}
	if existing.Unacked > 0 {
		c.passUnseenOf(existing, existing.Unacked)
	}
}

// KeepsLastAcked reports whether the stream has the consumer's last acked message, and all later
// ones. The three states are in the order of their requests, and after has the consumer's subjects.
//
// The ack floor and its time prove nothing, because a removal moves them, too. But if the stream has
// more of our messages than the consumer has left, one of them was acked.
func KeepsLastAcked(before *jsapi.StreamState, c *jsapi.Consumer, after *jsapi.StreamState) bool {
	if after.Holes() > 0 || after.LastSeq < before.LastSeq {
		return false
	}
	var ours uint64
	for _, n := range after.Subjects {
		ours += n
	}
	storedMeanwhile := after.LastSeq - before.LastSeq
	return ours > c.NumPending+uint64(c.Unacked)+storedMeanwhile
}

// continueAtEnd is called if the position of the durable consumer was after the stream's end. A
// cursor with its own position continues after the time of its last message. A new run cannot tell
// the messages that were stored since the crash from those that were handled, and must not repeat
// the whole stream.
func (c *Cursor) continueAtEnd(s *jsapi.Stream, why error) {
	c.ledger.loss.err = why
	if c.HasPosition() {
		c.byTime = true
		return
	}
	c.ledger.loss.err = fmt.Errorf("%w; reading continues at %d, so messages that were stored "+
		"since then may be skipped", why, s.State.LastSeq+1)
	c.start = Start{kind: atSequence, seq: s.State.LastSeq + 1}
}

// lacksDelivered reports whether a durable consumer waits for the acks of messages after our last
// one. They were lost on the way, we have released them, or another program has them.
func (c *Cursor) lacksDelivered(consumer *jsapi.Consumer) bool {
	return c.durable && consumer.Unacked > 0 && consumer.Delivered.Stream > c.lastSeq
}

// durableStarted is the end of ConsumerStarted.
func (c *Cursor) durableStarted(consumer *jsapi.Consumer) (acksToRepeat []string) {
	acksToRepeat = slices.Concat(c.oldAcks(consumer), openAckSubjects(c.unacked.handled, consumer))
	clearForgotten(c.unacked.handled, consumer)
	if !c.isForeign { // otherwise a message may have arrived after the consumer's state
		clearForgotten(c.unacked.unhandled, consumer)
	}
	c.order = orderAt(consumer)
	c.earlyEnds = earlyEnds{}
	return acksToRepeat
}
