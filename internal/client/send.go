package client

import (
	"slices"
	"sync/atomic"
	"time"

	"vigil/connection"
)

// sender queues published messages, and records what becomes of them. core.mu guards it.
type sender struct {
	*core
	onWrite func(*conn, *chunk) // called with mu held, before a chunk is written

	out          outQueue // messages to send
	echo         echoProbe
	writtenCalls int // number of calls of AwaitWritten that wait

	unconfirmedTotal connection.Tally // messages that were unconfirmed when their connection was lost, for all connections
	unconfirmedNow   connection.Tally // the same for the last connection only; zero while connected
	interruptedBy    *connection.Loss // of the last connection in use, or of a later spare line with unconfirmed replies
	dropped          connection.Tally // messages accepted by Publish that will not be sent

	replyLine     atomic.Pointer[conn] // the spare line while it delivers, or nil
	sharedBarrier sharedBarrier        // has its own lock, which is never held with another one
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
	tx.out.limit = int(c.tracker.bytesPerPing(chunkSize))
	tx.recycle(c.out.unconfirmed.removeConfirmed(c.tracker.confirmed, c.out.current))
	tx.requestPong()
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

// interrupt is called when c is not in use any more. A Flush that waits for a PONG fails, and messages wait for another
// connection. mu is held.
func (tx *sender) interrupt(c *conn, loss *connection.Loss, now time.Time) {
	tx.interruptedBy = loss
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

// takeBack queues the messages again that c has not written completely, and with Resend also the unconfirmed ones. The
// goroutines of c have ended. mu is held.
//
// unconfirmed counts the messages that were written and not confirmed. atRisk has those that KeepUnconfirmed has kept.
func (tx *sender) takeBack(c *conn) (unconfirmed connection.Tally, atRisk []connection.Message) {
	unconfirmed = c.tracker.unconfirmed()
	if tx.cfg.Resend {
		if c.out.current != nil { // without the messages that were not written completely
			unconfirmed = unconfirmed.Minus(c.out.current.countUnwritten(c.out.written))
		}
		for _, ch := range slices.Backward(c.out.unconfirmed.takeUnconfirmed(c.tracker.confirmed)) {
			tx.out.pushFront(ch)
		}
	} else {
		atRisk = c.out.unconfirmed.unconfirmed(c.tracker.confirmed, c.out.current, c.out.written)
		if ch := c.out.current; ch != nil { // messages that were not written completely are queued again
			ch.keepUnwritten(c.out.written)
			c.tracker.unsend(ch.tally)
			tx.out.pushFront(ch)
		}
		unconfirmed = c.tracker.unconfirmed()
		tx.unconfirmedTotal, tx.unconfirmedNow = tx.unconfirmedTotal.Plus(unconfirmed), unconfirmed
	}
	tx.out.markWaiting(time.Now())
	return unconfirmed, atRisk
}
