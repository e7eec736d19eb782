package position

import (
	"math"
	"slices"
	"time"

	"vigil/internal/protocol/jsapi"
)

// order has the rule of Durable: a message enters the queue only if each earlier one is finished,
// or is before it in the queue. Until that is proved, the message is early. The proofs are:
//
//	successor  its sequence follows clearTo
//	floor      the consumer has the acks of all earlier messages, or of all earlier deliveries
//	count      a state had n unacked messages, and n of them have come again since
//	chain      no delivery is missing since a state whose position is clear
//	limit      the consumer delivers one message at a time: see singleFor
//
// A sole reader uses the chain, and requests nothing. No timeout lets a message pass. So it does not
// matter whether a route, an operator or another program has taken a missing delivery.
//
// The rule binds only this program. Another client of the consumer can still break the order.
type order struct {
	clearTo    uint64 // we hold each unfinished message up to this sequence
	othersTo   uint64 // up to this sequence, messages may have been finished without us
	finishedTo uint64 // by the last state
	chain      chain
	count      count

	singleUntil time.Time // the end of the proof by the limit
}

// singleFor is how long we trust a shared consumer's max_ack_pending of 1. It is the rule's only
// assumption about time. Without it, programs that take turns would request a state for each
// message. To raise the limit, a program must seem to be alone for at least EarlyCheckDelay.
const singleFor = 100 * time.Millisecond

// chain is a series of deliveries that have all arrived.
type chain struct {
	after, last uint64 // it has the delivery numbers from after+1 to last
	maxSeq      uint64 // the highest of their sequences
	// It has each of the consumer's messages from afterSeq+1 to maxSeq. afterSeq is MaxUint64 until
	// a state shows it.
	afterSeq uint64
}

func chainAfter(number uint64) chain {
	return chain{after: number, last: number, afterSeq: math.MaxUint64}
}

// count finds out which messages were unacked in a state that has only their number.
//
// Only a delivery after that state counts. A message that we held before may have been removed from
// the stream, or acked by another program. It would then be counted in place of a missing one.
type count struct {
	lastSeq uint64 // the last one that the consumer had delivered
	unacked int
	found   []uint64 // their sequences
}

// add records a delivery from after the state, and reports whether it completes the count.
func (c *count) add(d *jsapi.Delivery) (isComplete bool) {
	wasUnacked := d.StreamSeq <= c.lastSeq
	if !wasUnacked || len(c.found) == c.unacked || slices.Contains(c.found, d.StreamSeq) {
		return false
	}
	c.found = append(c.found, d.StreamSeq)
	return len(c.found) == c.unacked
}

// orderAt returns the order for a reader without early messages and without an open request.
func orderAt(c *jsapi.Consumer) order {
	o := order{chain: chainAfter(c.Delivered.Consumer)}
	o.restart(c)
	return o
}

// restart forgets all proofs, because the early messages were released, and begins a count.
func (o *order) restart(c *jsapi.Consumer) {
	*o = order{
		chain: chainAfter(max(o.chain.last, c.Delivered.Consumer)),
		count: count{lastSeq: c.Delivered.Stream, unacked: c.Unacked},
	}
	o.applyPosition(c)
}

func (o *order) handleDelivery(d *jsapi.Delivery, now time.Time) {
	isFinished := d.Times == 1 && d.StreamSeq <= o.finishedTo
	switch {
	case d.ConsumerSeq <= o.chain.last || isFinished: // it is late, or the consumer has gone back: no proof stays
		*o = order{chain: chainAfter(d.ConsumerSeq - 1)}
	case d.ConsumerSeq > o.chain.last+1:
		o.chain = chainAfter(d.ConsumerSeq - 1)
	}
	o.chain.last = d.ConsumerSeq
	o.chain.maxSeq = max(o.chain.maxSeq, d.StreamSeq)
	isCounted := o.count.add(d)
	if isCounted {
		o.skipTo(o.count.lastSeq)
	}
	if now.Before(o.singleUntil) {
		o.skipTo(d.StreamSeq)
	}
	o.advance(o.clearTo)
}

// handleState applies a state of the consumer. An old one proves less, but nothing false.
func (o *order) handleState(c *jsapi.Consumer, requestedAt time.Time) {
	o.applyPosition(c)
	hasLatest := c.Delivered.Consumer == o.chain.last && o.chain.last > o.chain.after
	if !hasLatest || c.Unacked != 1 {
		return
	}
	if c.AckFloor.Consumer+1 == o.chain.last { // the floor's sequence may end before other subjects
		o.skipTo(c.Delivered.Stream)
	}
	if othersRequestToo(c) && c.Config.MaxAckPending == 1 {
		o.singleUntil = requestedAt.Add(singleFor)
	}
}

func (o *order) applyPosition(c *jsapi.Consumer) {
	if c.Delivered.Consumer >= o.chain.after {
		o.chain.afterSeq = min(o.chain.afterSeq, c.Delivered.Stream)
	}
	o.finishedTo = c.FinishedTo()
	o.skipTo(o.finishedTo)
}

// skipTo is like advance, for a proof that may pass messages which we have never received.
func (o *order) skipTo(seq uint64) {
	if seq > o.clearTo {
		o.othersTo = seq
	}
	o.advance(seq)
}

// advance moves clearTo to seq, and from there along the chain.
func (o *order) advance(seq uint64) {
	o.clearTo = max(o.clearTo, seq)
	if o.clearTo >= o.chain.afterSeq {
		o.clearTo = max(o.clearTo, o.chain.maxSeq)
	}
}

// allows reports whether the oldest early message, which has this sequence, may enter the queue.
func (o *order) allows(seq uint64) bool { return seq <= o.clearTo+1 }
