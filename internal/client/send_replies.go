package client

import (
	"context"
	"slices"
)

// Reply publishes the answer to a request, as Publish does. isFromSpare is the result of IsFromSpare for that request.
// While the server in use may be dead, the answer uses the spare line. It can then overtake earlier messages.
func (tx *sender) Reply(ctx context.Context, subject string, header, payload []byte, isFromSpare bool) error {
	if err := ctx.Err(); err != nil {
		return err
	}
	isQueued := tx.offerReply(subject, header, payload, isFromSpare)
	if isQueued {
		return nil
	}
	if err := tx.PublishWatched(ctx, subject, "", header, payload, tx.replyReceipt()); err != nil {
		return err
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.lastReply = tx.counters.outMessages
	return nil
}

// replyReceipt returns a receipt that keeps a reply from causing a wait for subscribers. It returns nil in normal operation,
// which saves an allocation.
func (tx *sender) replyReceipt() *Receipt {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	if tx.established() && !tx.delay.isOn() {
		return nil
	}
	return &Receipt{isReply: true}
}

// offerReply queues a message on the spare line, if that delivers and can take the message.
func (tx *sender) offerReply(subject string, header, payload []byte, isFromSpare bool) bool {
	c := tx.replyLines.lineFor(isFromSpare)
	if c == nil {
		return false
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	n := len(subject) + len(header) + len(payload) + pubOverhead
	isAccepted := int64(len(header)+len(payload)) <= c.info.MaxPayload && (len(header) == 0 || c.info.Headers) && len(subject) < longSub
	if tx.replyLines.lineFor(isFromSpare) != c || tx.isSealed || !isAccepted || c.out.replies.size >= tx.cfg.OutBuffer {
		return false
	}
	before := c.out.replies.size
	c.out.replies.addMessage(n, subject, "", header, payload)
	tx.counters.outMessages++
	tx.lastReply = tx.counters.outMessages
	tx.counters.outBytes += int64(c.out.replies.size - before)
	c.wakeWriter()
	return true
}

// awaitReplies waits until the spare line has no unconfirmed replies, or has ended.
func (tx *sender) awaitReplies(ctx context.Context) error {
	return tx.await(ctx, func() bool {
		c := tx.spare
		return c == nil || c.out.replies.size == 0 && c.tracker.unconfirmed().Messages == 0
	})
}

// requeueReplies queues the replies that c has not sent for the connection in use. c has ended. mu is held.
func (tx *sender) requeueReplies(c *conn) {
	tx.replyLines.remove(c)
	for _, ch := range slices.Backward(c.out.replies.chunks) {
		tx.out.pushFront(ch)
	}
	c.out.replies = outQueue{}
	tx.wakeWriter()
}

// endReplies is called once when c, a spare line, has ended. It counts the replies that may be lost. mu is held.
func (tx *sender) endReplies(c *conn) {
	tx.requeueReplies(c)
	if replies := c.tracker.unconfirmed(); replies.Messages > 0 {
		tx.ledger.addLost(replies)
		tx.ledger.lastLoss = c.loss
	}
}
