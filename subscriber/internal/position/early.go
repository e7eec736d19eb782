package position

import (
	"bytes"
	"cmp"
	"slices"
	"time"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// This file has the Cursor's decisions about early messages, which wait outside the queue for a
// proof of the order. They are reserved like the queued ones.

// admitted returns how many messages are in the queue, or with the program.
func (u *unackedMsgs) admitted() int { return len(u.unhandled) - u.early }

// earlyMsgs returns the early messages, in the order of the stream.
func (u *unackedMsgs) earlyMsgs() []unackedMsg { return u.unhandled[u.admitted():] }

// isBlocked reports whether the program has no message, although some have arrived.
func (u *unackedMsgs) isBlocked() bool { return u.early > 0 && u.admitted() == 0 }

// needsRefetch reports whether an early message has no copy.
func (u *unackedMsgs) needsRefetch() bool {
	return slices.ContainsFunc(u.earlyMsgs(), func(m unackedMsg) bool { return m.content == nil })
}

// EarlyBytes returns the size of the copies.
func (c *Cursor) EarlyBytes() (n int) {
	for _, m := range c.unacked.earlyMsgs() {
		if m.content != nil {
			n += DeliverySize(m.content)
		}
	}
	return n
}

// AdmitNext returns the next message for the queue, or nil. op has the delivery id that has just arrived, or is nil.
//
// A foreign consumer bypasses the rule. We have only one of its messages at a time, and must not use
// up its max_deliver. So only its own max_ack_pending can keep the order.
func (c *Cursor) AdmitNext(id ID, op *wire.Op, now time.Time) *wire.Op {
	if c.unacked.early == 0 {
		return nil
	}
	m := &c.unacked.earlyMsgs()[0]
	content := m.content
	if m.ID == id {
		content = op
	}
	isProved := c.order.allows(m.seq)
	if content == nil || !isProved && !c.isForeign {
		return nil
	}
	hasGoneBack := m.seq <= c.lastAdmitted.seq // as in a new stream
	if !isProved || hasGoneBack || c.order.othersTo > c.lastAdmitted.seq {
		c.skipBefore(m.seq)
	}
	if isProved {
		c.order.advance(m.seq)
	}
	if m.seq >= c.missing.to {
		c.missing = gap{}
	}
	m.content = nil
	c.unacked.early--
	c.setAdmitted(m.ID)
	c.applyEarlyEnds(now)
	return content
}

// earlyEnds has the sequences of the early messages that end the redeliveries and the backlog, or 0.
// They do so when they enter the queue. Until then, the stream may remove a message that we lack.
type earlyEnds struct{ redeliveries, backlog uint64 }

func (e *earlyEnds) add(seq uint64, endsRedeliveries, endsBacklog bool) {
	if endsRedeliveries {
		e.redeliveries = seq
	}
	if endsBacklog {
		e.backlog = cmp.Or(e.backlog, seq)
	}
}

// applyEarlyEnds is called after a message has entered the queue.
func (c *Cursor) applyEarlyEnds(now time.Time) {
	if seq := c.earlyEnds.redeliveries; seq != 0 && seq <= c.lastAdmitted.seq {
		c.earlyEnds.redeliveries = 0
		c.ledger.endRedeliveries()
	}
	if seq := c.earlyEnds.backlog; seq != 0 && seq <= c.lastAdmitted.seq {
		c.earlyEnds.backlog = 0
		c.endBacklog(now)
	}
}

// skipBefore records that messages between the last admitted one and seq may have been finished
// without us.
func (c *Cursor) skipBefore(seq uint64) {
	if seq != c.lastAdmitted.seq+1 {
		c.unacked.ownAfter = max(c.unacked.ownAfter, seq-1)
		c.checkMissing(seq-1, c.sharing.hasRequest)
	}
}

func (c *Cursor) setAdmitted(id ID) {
	c.lastAdmitted = id
	c.lastSeq = id.seq
	c.lastStored = cmp.Or(id.stored, c.lastStored)
}

// KeepEarly copies the message if it is early, and all copies fit into maxBytes. Like a queue, it
// accepts a first one of any size. refetch gets the others again.
func (c *Cursor) KeepEarly(id ID, op *wire.Op, maxBytes int) {
	early := c.unacked.earlyMsgs()
	i := indexOf(early, id)
	used := c.EarlyBytes()
	if i < 0 || used > 0 && used+DeliverySize(op) > maxBytes {
		return
	}
	early[i].content = &wire.Op{
		Subject:   bytes.Clone(op.Subject),
		Reply:     bytes.Clone(op.Reply),
		HeaderLen: op.HeaderLen,
		Content:   bytes.Clone(op.Content),
	}
}

// refetch prepares naks for the early messages without a copy, when the first of them is the next
// message. They keep their places.
func (c *Cursor) refetch() {
	early := c.unacked.earlyMsgs()
	if len(early) == 0 || early[0].ackSubject == "" || !c.order.allows(early[0].seq) {
		return
	}
	for i, m := range early {
		if m.content == nil {
			c.unacked.toNak = append(c.unacked.toNak, m)
			early[i].ackSubject = ""
		}
	}
}

// HandleProof applies a state of the consumer that was requested for the early messages.
func (c *Cursor) HandleProof(consumer *jsapi.Consumer, requestedAt time.Time) {
	c.proof.isAnswered, c.sharing.hasRequest = true, othersRequestToo(consumer)
	c.order.handleState(consumer, requestedAt)
	// A finished message does not come again. The stream may have removed it, so the program still
	// gets our copy, unless it has got a later message, or another program may have handled it.
	u := &c.unacked
	for i := len(u.unhandled) - 1; i >= u.admitted(); i-- {
		m := u.unhandled[i]
		isUsable := m.content != nil && m.seq > c.lastAdmitted.seq && !c.sharing.hasRequest
		if m.seq <= consumer.FinishedTo() && !isUsable {
			c.ledger.addOpen(gap{m.seq, m.seq, 1, mayBeUnseen})
			u.unhandled = slices.Delete(u.unhandled, i, i+1)
			u.early--
			u.ownAfter = max(u.ownAfter, m.seq)
		}
	}
}

// Recount follows HandleProof and AdmitNext. It releases the early messages if they seem to be all that the consumer
// waits for. If so, their redeliveries complete a count.
func (c *Cursor) Recount(consumer *jsapi.Consumer, requestedAt time.Time) {
	if !c.proof.hasLasted(recountAfter, requestedAt) {
		return
	}
	held := len(openAckSubjects(c.unacked.unhandled, consumer))
	if c.unacked.isBlocked() && held > 0 && held >= consumer.Unacked {
		c.releaseEarly()
		c.order.restart(consumer)
	}
}

func (c *Cursor) releaseEarly() { c.release(c.unacked.admitted()) }

// WaitsForForgotten reports whether the reader is blocked by a late delivery of a deleted stream. A new start releases it.
func (c *Cursor) WaitsForForgotten(consumer *jsapi.Consumer) bool {
	return c.unacked.isBlocked() && c.unacked.unhandled[0].seq > consumer.Delivered.Stream
}
