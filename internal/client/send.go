package client

import (
	"cmp"
	"context"
	"slices"
	"time"

	"vigil/connection"
)

// sender queues published messages, and records what becomes of them. core.mu guards it.
type sender struct {
	*core
	onWrite func(*conn, *chunk) // called with mu held, before a chunk is written

	out          outQueue // messages to send
	echo         echoProbe
	slowStart    slowStart
	writtenCalls int // number of calls of AwaitWritten that wait

	delay     sendDelay
	ledger    ledger
	isSealed  bool  // the client is ending, and accepts no more messages
	lastReply int64 // no message from Reply has a higher number

	sharedBarrier sharedBarrier // has its own lock, which is never held with another one
}

func newSender(co *core, onWrite func(*conn, *chunk)) *sender {
	tx := &sender{core: co, onWrite: onWrite}
	tx.out.extraFree = co.cfg.KeepUnconfirmed / chunkSize // one PONG may confirm all chunks that were kept
	return tx
}

// handlePong frees the messages that a PONG on c confirms, and returns its PING. If loss is not nil, the caller must close
// c. mu is held.
func (tx *sender) handlePong(c *conn) (ping waitingPing, loss *connection.Loss) {
	ping = c.tracker.handlePong(c.LastHeard(), c.Received.Load())
	c.out.receipts.settle(c.tracker.confirmed, Confirmed)
	tx.out.limit = int(c.tracker.bytesPerPing(chunkSize))
	tx.recycle(c.out.unconfirmed.removeConfirmed(c.tracker.confirmed, c.out.current))
	tx.requestPong()
	if c == tx.own && tx.slowStart.isOn() {
		tx.slowStart.recordPong(c.tracker.confirmed, c.tracker.unconfirmed().Plus(tx.out.tally))
		c.wakeWriter()
	}
	if c == tx.spare {
		tx.broadcast() // for awaitReplies
	}
	if ping.echo > 0 {
		loss = tx.echo.handlePong(ping.echo)
	}
	if isAllConfirmed := c.control.ping.IsZero() && len(c.tracker.waiting) == 0; isAllConfirmed && loss == nil {
		loss = c.out.leaving
	}
	return ping, loss
}

// RecordAnswer is called when the reply to a request has arrived. Like a PONG, it confirms the request and the messages
// before it.
func (tx *sender) RecordAnswer(r *Receipt) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	r.fate = Answered
	if c := tx.own; c != nil {
		c.tracker.confirm(c.out.receipts.provenBy(r))
	}
}

// FateOf returns the state of the message with this receipt.
func (tx *sender) FateOf(r *Receipt) Fate {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return r.fate
}

// SendInTime shortens the delay for a caller that waits until ctx ends, also for messages that are not queued yet.
func (tx *sender) SendInTime(ctx context.Context) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.shortenDelay(ctx)
}

// sendInTime shortens the delay for a caller that waits for the present queue until ctx ends. If no message is held, later
// ones keep the whole delay. mu is held.
func (tx *sender) sendInTime(ctx context.Context) {
	if tx.delay.firstHeld != nil {
		tx.shortenDelay(ctx)
	}
}

func (tx *sender) shortenDelay(ctx context.Context) {
	deadline, _ := ctx.Deadline()
	tx.delay.endBefore(time.Now(), deadline)
	tx.wakeWriter()
}

// interrupt is called when c is not in use any more. A Flush that waits for a PONG fails, and messages wait for another
// connection. mu is held.
func (tx *sender) interrupt(c *conn, loss *connection.Loss, now time.Time) {
	tx.ledger.beginOutage(loss)
	tx.delay.interrupt(now)
	var err error = &connection.InterruptedError{Loss: loss, Client: tx.cfg.Errors.Client}
	if tx.closing {
		err = tx.closedError()
	}
	for i := range c.tracker.waiting {
		p := &c.tracker.waiting[i]
		answerFlush(p.done, err)
		p.done = nil
	}
	for _, p := range tx.out.removePings() {
		if hasLeft := loss == c.out.leaving; hasLeft && !tx.closing {
			tx.out.addPing(p.done) // all sent messages are confirmed, so the Flush can wait for the next connection
			continue
		}
		answerFlush(p.done, err)
	}
	tx.out.markWaiting(now)
}

// leftovers describes the messages of a connection that has ended.
type leftovers struct {
	unconfirmed connection.Tally     // the server may or may not have them
	atRisk      []connection.Message // those that KeepUnconfirmed has kept
	takenBack   connection.Tally     // they were written, but never left this machine
	takeBackErr error                // why none of the unconfirmed ones could be taken back
}

// requeue queues the messages of c again that its server cannot have, and with Resend also the unconfirmed ones.
// The goroutines of c have ended. mu is held.
func (tx *sender) requeue(c *conn) (left leftovers) {
	defer tx.out.markWaiting(time.Now())
	c.out.receipts.settle(c.tracker.confirmed, Confirmed)
	if tx.cfg.Resend {
		tx.slowStart.recordLoss(c.tracker.sent, c.tracker.confirmed)
		left.unconfirmed = c.tracker.unconfirmed()
		if c.out.current != nil { // without the messages that were not written completely
			left.unconfirmed = left.unconfirmed.Minus(c.out.current.countUnwritten(c.out.written))
		}
		for _, ch := range slices.Backward(c.out.unconfirmed.takeUnconfirmed(c.tracker.confirmed)) {
			tx.out.pushFront(ch)
		}
		return left
	}
	left.atRisk = c.out.unconfirmed.unconfirmed(c.tracker.confirmed, c.out.current, c.out.written)
	if ch := c.out.current; ch != nil {
		ch.keepUnwritten(c.out.written)
		c.tracker.unsend(ch.tally)
		tx.out.pushFront(ch)
	}
	unsent, takeBackErr := c.takeBack()
	left.takenBack = tx.out.prepend(unsent, cmp.Or(c.stale.Load(), c.loss).At)
	left.atRisk = left.atRisk[:max(0, len(left.atRisk)-int(left.takenBack.Messages))]
	written := c.tracker.sent
	c.tracker.unsend(left.takenBack)
	c.out.receipts.settle(c.tracker.sent, Lost)
	tx.out.restoreReceipts(c.tracker.sent, receiptsUpTo(c.out.receipts.list, written))
	left.unconfirmed = c.tracker.unconfirmed()
	if left.unconfirmed.Messages > 0 {
		left.takeBackErr = takeBackErr
	}
	tx.ledger.addLost(left.unconfirmed)
	tx.ledger.takenBack = tx.ledger.takenBack.Plus(left.takenBack)
	return left
}
