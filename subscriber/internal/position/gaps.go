package position

import (
	"time"

	"vigil/internal/protocol/jsapi"
)

// This file has the Cursor's side of the ledger: what it knows about each gap when it passes it,
// and when it needs the state of the stream.

// checkInterval is the least time from one request for that state to the next. Only a catch-up makes
// its request at once.
const checkInterval = time.Second

// coverage shows which of the stream's messages are for the subscription, and when it removes them.
type coverage struct {
	isWhole    bool // all of them are
	keepsAcked bool // it keeps messages after they were acked
	isMirror   bool // its messages keep the origin's times, so their age includes the transfer
	// historyEnd is the stream's last sequence at our start, if the stream may have lacked earlier
	// ones already. Otherwise it is 0.
	historyEnd    uint64
	removedBefore uint64 // how many messages the stream had removed at that time
}

// needsEvidence reports whether a gap after this sequence may have had no message for us.
func (c *coverage) needsEvidence(seq uint64) bool { return !c.isWhole || seq < c.historyEnd }

// setWhole applies the stream's present subjects. An operator may add one at any time.
func (c *Cursor) setWhole(isWhole bool, now time.Time) {
	if c.isWhole && !isWhole {
		c.ledger.allowOtherSubjects()
		c.readiness.interrupt(now) // the delays were not recorded
	}
	c.isWhole = isWhole
}

// passTo moves the position over sequences for which the consumer has delivered nothing to us.
// unseen is the number of deliveries that it has made meanwhile.
func (c *Cursor) passTo(to, unseen uint64, now time.Time) {
	if unseen > 0 {
		c.dropAnnouncements() // those deliveries had announced messages
		c.recordMissing(to)
	}
	if c.ledger.position < c.historyEnd && c.historyEnd < to {
		c.ledger.pass(c.historyEnd, c.kindOfGap(c.historyEnd, unseen, now))
	}
	if c.ledger.position < to {
		c.ledger.pass(to, c.kindOfGap(to, unseen, now))
	}
}

func (c *Cursor) kindOfGap(to, unseen uint64, now time.Time) gapKind {
	from := c.ledger.position
	needsProof := c.catchUp.reason != noCatchUp
	switch {
	case unseen == 0 && !c.isWhole && c.readiness.covers(from, now):
		return noneOfOurs // after a delivery to another program, the consumer may have waited for its ack
	case unseen > 0 && !needsProof && (c.isWhole && to-from <= unseen || !c.keepsAcked):
		return noneOfOurs // other programs have probably received them; if not, checkMissing opens a gap
	case unseen > 0:
		return mayBeUnseen
	case !c.needsEvidence(from):
		return skipped // the stream may have got another subject, or had one earlier
	case (from < c.historyEnd || !c.keepsAcked) && !needsProof:
		return mayBeOld
	}
	return mayBeOurs
}

// passRemoved moves the position over the messages before the stream's first one, but not past
// limit. They were removed before the consumer reached them. If the reader was connected and
// keeps up, they had other subjects.
func (c *Cursor) passRemoved(s *jsapi.Stream, limit uint64, now time.Time) {
	to := min(s.State.FirstKept()-1, limit)
	wasAway := c.catchUp.reason == lostConnection || c.nextDelivery == 0
	if to <= c.ledger.position {
		return
	}
	if c.isWhole || wasAway && c.keepsAcked {
		c.dropAnnouncements() // or they would count twice
		c.ledger.pass(to, allRemoved)
	} else {
		c.passTo(to, 0, now)
	}
}

// dropAnnouncements is called if it will not be seen whether the announced messages arrive.
func (c *Cursor) dropAnnouncements() {
	if c.ledger.suspected > 0 && c.announced.earlier.left > 0 {
		c.ledger.loss.isUnknown = true
	}
	c.ledger.suspected = 0
	c.announced = announcements{}
}

// recordDelivery records a delivery. unseen counts the deliveries before it that did not reach us.
func (c *Cursor) recordDelivery(d *jsapi.Delivery, unseen uint64, now time.Time) {
	isAhead := d.StreamSeq > c.ledger.position
	if isAhead && d.Times > 1 { // the messages before it may be repeated, too
		unseen = max(unseen, 1)
	}
	needsEvidence := c.needsEvidence(c.ledger.position)
	if !c.isWhole { // an old message shows a delay that only the server knew, such as a pause
		c.readiness.delay(c.waitingSince(d, now))
	}
	if unseen == 0 && c.hasOverrun(d, now) {
		c.ledger.pass(d.StreamSeq-1, overrun)
	}
	c.passTo(d.StreamSeq-1, unseen, now)
	c.ledger.pass(d.StreamSeq, noneOfOurs)
	if needsEvidence && d.Times == 1 {
		c.ledger.addProof(c.announced.arrive(d, c.clock.at(now)))
	}
	if !c.isWhole {
		c.readiness.resume(now)
		c.readiness.delay(c.waitingSince(d, now))
	}
}

// mirrorLag is the time that a message may need from the origin to a mirror that keeps up. A greater age counts as
// a delay: the mirror may have been disconnected, while the origin removed messages.
const mirrorLag = time.Second

// waitingSince returns the time from which a message that has just arrived counts as delayed.
func (c *Cursor) waitingSince(d *jsapi.Delivery, now time.Time) time.Time {
	stored := c.clock.storedAt(d, now)
	if !c.isMirror {
		return stored
	}
	age := now.Sub(stored)
	return stored.Add(min(age, mirrorLag))
}

// hasOverrun reports whether d, and the gap before it, have waited for space in the queue.
func (c *Cursor) hasOverrun(d *jsapi.Delivery, now time.Time) bool {
	if c.isWhole || !c.keepsAcked || c.readiness.covers(c.ledger.position, now) {
		return false
	}
	return c.clock.storedAt(d, now).Before(c.readiness.fullUntil)
}

// checkReady records whether the consumer would now deliver a new message at once.
func (c *Cursor) checkReady(now time.Time) {
	if c.awaited > 0 && !c.hasPending && len(c.unacked.unhandled) == 0 && c.missing.size == 0 {
		c.readiness.resume(now)
	}
}

// EndFullQueue is called when a full queue has space again. The reader may have had no request meanwhile.
// That delay never counts as brief: a burst can fill the queue and pass the stream's limit at once.
func (c *Cursor) EndFullQueue(now time.Time) {
	if c.awaited == 0 {
		c.readiness.interrupt(now)
		c.readiness.fullUntil = now
	}
}

// SetRoundTrip records the time of the fastest request on the connection.
func (c *Cursor) SetRoundTrip(d time.Duration) { c.readiness.roundTrip = d }

// follow applies the position that the consumer has reached, if it has no message for us now.
func (c *Cursor) follow(p jsapi.Position, now time.Time) {
	if p.Consumer+1 < c.nextDelivery {
		return // a later delivery has overtaken it
	}
	unseen := p.Consumer + 1 - c.nextDelivery
	c.sharing.countUnseen(unseen)
	c.nextDelivery += unseen
	c.passTo(p.Stream, unseen, now)
	if unseen > 0 {
		c.readiness.interrupt(now) // until the ack of that delivery
	}
	if len(c.unacked.unhandled) > 0 {
		return // it may wait for our ack
	}
	c.hasPending = false
	c.ledger.addProof(c.announced.announce(0, c.clock.at(now)))
	c.checkReady(now)
	if c.catchUp.phase == upToDate { // otherwise the backlog's end may yet pass the gap
		c.ledger.forgetHints()
		c.ledger.endRedeliveries()
	}
}

// awaitBacklog is called when the end of the backlog is known, and the consumer can deliver.
func (c *Cursor) awaitBacklog(isEmpty bool, now time.Time) {
	c.catchUp.phase = awaitsBacklog
	if isEmpty {
		c.endBacklog(now)
	}
}

// endBacklog is called when the consumer has no more messages of the backlog.
func (c *Cursor) endBacklog(now time.Time) {
	mayLackEnd := c.mayLag && c.ledger.position < c.catchUp.end
	if c.catchUp.phase != awaitsBacklog || mayLackEnd {
		return
	}
	mayEnd := c.identity.mayEndBacklog()
	if !mayEnd {
		return
	}
	if c.needsEvidence(c.ledger.position) {
		c.passTo(c.catchUp.end, 0, now)
	} else { // nats-server may count a new message as pending too late, so the state decides
		c.ledger.pass(c.catchUp.end, allOurs)
	}
	c.ledger.endRedeliveries()
	c.catchUp.phase = upToDate
	if c.catchUp.reason != noCatchUp && c.ledger.hasGaps() {
		c.catchUp.phase = awaitsProof
		c.nextCheckAt = time.Time{}
	}
}

// HandleLoss is called when the connection is lost. A report will follow. A first consumer that has not started yet is
// late since delayedAt.
func (c *Cursor) HandleLoss(delayedAt, now time.Time) {
	c.delay.begin(delayedAt)
	c.catchUp.begin(lostConnection)
	c.earlyEnds = earlyEnds{}
	c.readiness.interrupt(now)
	c.nextCheckAt = time.Time{}
}

// recordBreak passes a break from the Identity to the ledger.
func (c *Cursor) recordBreak() {
	hadBreak := c.identity.takeBreak()
	if hadBreak {
		c.ledger.loss.isUnknown = true
		c.catchUp.lastLate = 0
	}
}

// needsState reports whether the cursor waits for a state of the stream.
func (c *Cursor) needsState() bool {
	awaitsState := c.catchUp.phase == awaitsEnd || c.catchUp.phase == awaitsProof
	return awaitsState || c.identity.state == awaited || len(c.ledger.open) > 0 || !c.isWhole && c.readiness.needsState()
}

// NextTasks returns whether the reader must request the state of the stream now, and when it must call TakeReports and
// NextTasks again. That time may be zero.
func (c *Cursor) NextTasks(now time.Time) (isCheckDue bool, next time.Time) {
	next = c.catchUp.lossDueAt
	switch {
	case !c.needsState():
	case !now.Before(c.nextCheckAt):
		return true, next
	case next.IsZero() || c.nextCheckAt.Before(next):
		next = c.nextCheckAt
	}
	return false, next
}

// StateCheck describes a request for the state of the stream.
type StateCheck struct {
	NeedsHoles bool // without their list, each gap may have one
	at         time.Time
	phase      catchUpPhase
}

// BeginCheck is called before that request.
func (c *Cursor) BeginCheck(now time.Time) StateCheck {
	c.ledger.beginCheck()
	c.nextCheckAt = now.Add(checkInterval)
	return StateCheck{len(c.ledger.open) > 0 || !c.isWhole, now, c.catchUp.phase}
}

// EndCheck applies its answer, which is nil after an error. subject is that of the subscription.
func (c *Cursor) EndCheck(check StateCheck, stream *jsapi.Stream, subject string, now time.Time) {
	if stream == nil {
		c.ledger.failCheck()
		return
	}
	s := &stream.State
	c.setWhole(c.isWhole && stream.Config.IsEachSequenceIn(subject), now)
	c.identity.handleState(stream, c.place(), c.durable)
	c.clock.set(stream.Timestamp, check.at)
	c.settleChecked(s)
	c.readiness.handleState(s, check.at, c.ledger.position)
	switch {
	case check.phase != c.catchUp.phase:
	case check.phase == awaitsEnd:
		c.catchUp.end = s.LastSeq
		c.awaitBacklog(c.ledger.position >= s.LastSeq && c.ledger.again.size == 0, now)
	case check.phase == awaitsProof:
		c.catchUp.phase = upToDate
	}
}

func (c *Cursor) settleChecked(s *jsapi.StreamState) {
	c.ledger.endCheck(s)
	if s != nil && s.Removed() == c.removedBefore { // all holes are older than the subscription
		c.ledger.suspected = 0
	}
}

// TakeReports returns the contents of the events that are due.
func (c *Cursor) TakeReports(now time.Time) []Report {
	c.recordBreak()
	if c.sharing.isPossible() && c.ledger.loss.dropped > 0 { // the count lacks deliveries that other programs have not finished
		c.ledger.loss.isUnknown = true
	}
	return c.catchUp.takeReports(&c.ledger.loss, c.identity.allowsNoneMissed(), c.isWhole, now)
}

// BeginLastCheck is called at the end of the subscription. It reports whether TakeLastReports needs
// the state of the stream.
func (c *Cursor) BeginLastCheck() bool {
	c.ledger.endRedeliveries()
	c.ledger.beginCheck()
	return c.ledger.hasGaps()
}

// TakeLastReports returns the events for all that is not reported yet. stream is nil if its state
// is unknown.
func (c *Cursor) TakeLastReports(stream *jsapi.Stream, now time.Time) []Report {
	var state *jsapi.StreamState
	if stream != nil && !c.isNewStream(stream) {
		state = &stream.State
	}
	c.settleChecked(state)
	c.dropAnnouncements()
	if c.catchUp.phase == awaitsProof {
		c.catchUp.phase = upToDate
	}
	reports := c.TakeReports(now)
	if c.ledger.loss != (loss{}) {
		reports = append(reports, c.catchUp.takeLoss(&c.ledger.loss, c.isWhole, now)...)
	}
	return reports
}

// Agenda shows what the reader's loop must do for the Cursor. The loop must be woken if it changes.
type Agenda struct {
	NeedsRestart                 bool // the consumer must not be used any more
	phase                        catchUpPhase
	hasLoss, needsState, hasAcks bool
}

// Agenda returns the present one.
func (c *Cursor) Agenda() Agenda {
	hasLoss := c.ledger.loss != loss{} || c.identity.hasBreak
	return Agenda{c.identity.needsRestart, c.catchUp.phase, hasLoss, c.needsState(), len(c.unacked.toAck) > 0}
}
