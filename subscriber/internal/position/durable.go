package position

import (
	"slices"
	"time"

	"vigil/internal/protocol/jsapi"
)

// durableCursor is the part of a Cursor that only Durable uses.
type durableCursor struct {
	// isForeign is set if we must not change the consumer. The subscription then requests one message
	// at a time, only while the program waits, and sends no nak for a message that it has not received.
	isForeign bool

	sharing      sharing
	prefetch     prefetch
	proof        proofWait
	purge        purgeCheck
	removal      removalCheck
	unacked      unackedMsgs
	order        order
	reclaim      reclaim
	earlyEnds    earlyEnds
	lastAdmitted ID  // the last message that has entered the queue
	missing      gap // the sequences of deliveries that may be lost, until the queue passes them
	// isMissingGone is set if the consumer waits for no ack of them. missing can stay until the next message.
	isMissingGone bool
	// lastPending is the server's count in the latest delivery, or 0 after a newer state of the consumer. The
	// queue's count can be older: an early message enters it after later deliveries.
	lastPending uint64
}

// IsForeign reports whether the reader must not change its consumer.
func (c *Cursor) IsForeign() bool { return c.isForeign }

// Holding returns how many unhandled messages of Durable are in the queue or with the program, and how many are early.
func (c *Cursor) Holding() (admitted, early int) { return c.unacked.admitted(), c.unacked.early }

// Uncounted returns the number of a delivery to another program that the backlog may still include, or 0.
func (c *Cursor) Uncounted() uint64 { return c.sharing.uncounted }

// HasPending reports whether more messages waited at the last delivery, and whether other programs certainly take some.
func (c *Cursor) HasPending() (hasPending, isShared bool) { return c.hasPending, c.sharing.isCertain() }

// ShowsReset reports whether d is our first delivery after a reset of the durable consumer.
func (c *Cursor) ShowsReset(d *jsapi.Delivery, reply string) bool {
	isNumberUsed := d.ConsumerSeq < c.nextDelivery && string(d.Consumer) == c.consumer
	return isNumberUsed && c.unacked.showsReset(d, reply)
}

// classifyDurable also returns the number of deliveries before d that did not reach us.
func (c *Cursor) classifyDurable(d *jsapi.Delivery, reply string) (_ DeliveryKind, unseen uint64) {
	if d.ConsumerSeq < c.nextDelivery {
		unseen = 1 // a reset has skipped the messages before it on purpose
	} else {
		unseen = d.ConsumerSeq - c.nextDelivery
	}
	c.reclaim.ackSubject, c.lastPending = reply, d.Pending
	c.sharing.countDelivery(d.ConsumerSeq > c.nextDelivery)
	c.nextDelivery = d.ConsumerSeq + 1
	c.identity.acceptDurable()
	isNew := c.unacked.add(d, reply)
	if !isNew { // a server that crashed may have lost the ack
		return DuplicateDelivery, unseen
	}
	return NewDelivery, unseen
}

// ReturnDelivery releases a message of a durable consumer that arrives while we do not read. When
// we read again, the server repeats it, in the right order.
func (c *Cursor) ReturnDelivery(d *jsapi.Delivery, reply string) {
	c.unacked.nak(d, reply)
	if d.ConsumerSeq == c.nextDelivery { // or ContinueWith would take it for another program's
		c.nextDelivery++
	}
}

// release releases all unhandled messages except the first keep ones, to be delivered again.
func (c *Cursor) release(keep int) {
	if len(c.unacked.unhandled) <= keep {
		return
	}
	for _, m := range c.unacked.unhandled[keep:] {
		c.ledger.release(m.seq)
	}
	if keep > 0 {
		last := c.unacked.unhandled[keep-1].ID
		hasGoneBack := slices.ContainsFunc(c.unacked.unhandled[keep:], func(m unackedMsg) bool {
			return m.seq <= last.seq && m.stored > last.stored
		})
		if hasGoneBack { // the stream has lost that message, so its sequence is no position
			last.seq = 0
		}
		c.lastAdmitted = last
	}
	c.unacked.release(keep)
	c.setAdmitted(c.lastAdmitted) // a new consumer must not start after a missing message
}

// ReleasePrefetched releases all messages after the current one and its followers. If wereQueued is true, the caller
// must remove all messages but current from the queue.
func (c *Cursor) ReleasePrefetched() (current ID, wereQueued bool) {
	c.releaseEarly()
	begun := 1 + c.unacked.followers
	if c.unacked.admitted() <= begun {
		return ID{}, false
	}
	c.release(begun)
	return c.unacked.unhandled[0].ID, true
}

// ForgetUnacked is called if the consumer was reset or replaced. It returns the message that the program has begun.
func (c *Cursor) ForgetUnacked(isReplaced bool) (begun ID) {
	begun = c.unacked.reset()
	if isReplaced {
		c.unacked.clearAckSubjects()
	}
	return begun
}

// Begin is called when the program takes a message, and returns how often it has done so. It
// returns 0 if the message must be skipped: it was released, or was delivered twice.
func (c *Cursor) Begin(id ID) (passes int) { return c.unacked.startAt(0, id) }

// BeginFollower does the same for the next message of a batch.
func (c *Cursor) BeginFollower(id ID) (passes int) {
	u := &c.unacked
	i := 1 + u.followers
	if i < len(u.unhandled) && u.unhandled[i].removal == removedOnPurpose && u.unhandled[i].passes > 0 {
		return 0 // the batch ends here, so that DropRemoved gets the message
	}
	passes = u.startAt(i, id)
	u.followers += min(passes, 1)
	return passes
}

// ReturnFollowers is called if the batch was not handled.
func (c *Cursor) ReturnFollowers() { c.unacked.followers = 0 }

// Finish marks n messages as handled, and appends their ack subjects to acks. mayContinue means that the program can get
// the next message before the server has these acks. needsLoop means that the reader's loop has work.
func (c *Cursor) Finish(acks []string, n int, now func() time.Time) (_ []string, mayContinue, needsLoop bool) {
	u := &c.unacked
	for range n {
		if subject := u.finish(); subject != "" {
			acks = append(acks, subject)
		}
	}
	if !c.isWhole && len(u.unhandled) == 0 { // only a reader of some subjects must know when it is ready
		before := c.Agenda()
		c.checkReady(now())
		needsLoop = c.Agenda() != before
	}
	// Redeliveries arrive together, even with a max_ack_pending of 1.
	return acks, c.prefetch.wasRaised || len(u.unhandled) > 0, needsLoop || u.isBlocked()
}

// Reserved returns the ack subjects of the unhandled messages.
func (c *Cursor) Reserved() []string { return ackSubjects(c.unacked.unhandled) }

// Stop is called when the reader stops using its consumer. at is when its in-progress messages have ended.
func (c *Cursor) Stop(at time.Time) {
	c.prefetch.stoppedAt = at
	c.releaseEarly()
}

// Leave keeps the program from beginning another message.
func (c *Cursor) Leave(now time.Time) {
	c.unacked.isLeaving = true
	if now.Sub(c.prefetch.stoppedAt) >= reservedAfterLoss {
		c.DropNaks()
	}
}

// ReleaseAll leaves the unhandled messages to the next run, so the ledger does not wait for them.
func (c *Cursor) ReleaseAll() { c.unacked.release(0) }

// RepeatAcks is called with acks that were not sent.
func (c *Cursor) RepeatAcks(subjects []string) {
	c.unacked.toAck = append(c.unacked.toAck, subjects...)
}

// TakeAcks returns the acks of RepeatAcks, and those of handled messages that were delivered again.
func (c *Cursor) TakeAcks() (subjects []string) {
	subjects, c.unacked.toAck = c.unacked.toAck, nil
	return subjects
}

// TakeNaks returns the ack subjects of the released messages. The server delivers them in the order of these naks.
func (c *Cursor) TakeNaks() []string {
	c.refetch()
	return c.unacked.takeNaks()
}

// DropNaks is called if another program may have the messages that we have released.
func (c *Cursor) DropNaks() { c.unacked.toNak = nil }

// lacksSome reports whether the reader waits for its backlog, or for missing deliveries.
func (c *Cursor) lacksSome() bool { return c.catchUp.phase == awaitsBacklog || c.missing.size > 0 }

// WaitsForConsumer reports whether Durable has no message, and lacks some. Other programs may have received them, or the stream
// has dropped them. An idle heartbeat does not show that: the consumer also sends one while it waits for an ack.
func (c *Cursor) WaitsForConsumer() bool {
	return c.durable && c.lacksSome() && len(c.unacked.unhandled) == 0
}

// EndWait applies a state of the consumer to that wait. It reports whether the backlog has ended.
func (c *Cursor) EndWait(consumer *jsapi.Consumer, now time.Time) (hasEnded bool) {
	c.isMissingGone = consumer.Unacked == 0 && consumer.Delivered.Consumer+1 >= c.nextDelivery
	if isShared := othersRequestToo(consumer); c.unacked.early == 0 && (isShared || consumer.FinishedTo() >= c.missing.to) {
		c.checkMissing(c.missing.to, isShared)
		c.missing = gap{}
	}
	hasEnded = c.catchUp.phase == awaitsBacklog && c.hasAllOf(consumer)
	if hasEnded {
		c.follow(consumer.Delivered, now)
		c.endBacklog(now)
	}
	return hasEnded
}

// recordMissing is called before the position moves over deliveries that did not reach us. If acks
// remove messages, the stream cannot show whether one of those was lost.
func (c *Cursor) recordMissing(to uint64) {
	if from := c.ledger.position + 1; from <= to && c.keepsAcked {
		c.missing.join(gap{from, to, to - from + 1, mayBeUnseen})
		c.isMissingGone = false
	}
}

// expectMissing is called before a durable consumer is created again. That one also repeats the missing
// deliveries. If the ledger did not expect them, it would take them for released messages, and overlook a loss.
func (c *Cursor) expectMissing() {
	from, to := max(c.missing.from, c.lastAdmitted.seq+1), c.missing.to
	if c.durable && from <= to {
		c.ledger.again.join(gap{from, to, min(c.missing.size, to-from+1), mayBeUnseen})
	}
}

// checkMissing opens a gap for the missing deliveries that will not come again. The stream has
// removed them, unless another program has acked them. We cannot see those acks, so a shared consumer
// gets no gap.
func (c *Cursor) checkMissing(finishedTo uint64, isShared bool) {
	from := max(c.missing.from, c.lastAdmitted.seq+1)
	to := min(c.missing.to, finishedTo)
	if from > to || isShared {
		return
	}
	c.ledger.addOpen(gap{from, to, to - from + 1, mayBeUnseen})
	if c.ledger.again.to <= to { // a later end would report the same sequences a second time
		c.ledger.endRedeliveries()
	}
}
