package jetstream

//vigil:pure

import "vigil/broker/internal/store"

// A mirror or source of the same engine takes the messages of a consumer directly. Nothing is sent, and each message is
// acked together with its copy.

// beginTaking must be called before a series of calls of peek and take. It returns false if the consumer is paused.
func (c *consumer) beginTaking() (ok bool) {
	c.markActive()
	c.checkPause()
	return !c.paused
}

// peek returns the next message, which is valid until the next call for any consumer. Without one, searchesOn is set if
// the search needs another step. It is not set for a message that is not due yet.
func (c *consumer) peek(budget store.Budget) (m *store.Message, searchesOn bool) {
	m, result := c.nextMessage(budget)
	if result != messageFound {
		return nil, result == notYet && m == nil
	}
	return m, false
}

// take records the delivery and the ack of the message from peek.
func (c *consumer) take(m *store.Message) {
	now := c.env.clock.Now
	c.delivered = sequencePair{c.delivered.consumer + 1, max(c.delivered.stream, m.Seq)}
	c.deliveredAt, c.ackedAt = now, now
	c.recordDelivery(m, c.unacked.get(m.Seq), 0, now)
	c.ack(m.Seq)
}

// lag returns the number of messages that are pending or unacked.
func (c *consumer) lag() uint64 { return c.pending + uint64(c.unacked.len()) }

// redeliverInOrder queues all unacked messages, sorted by sequence. Their last deliveries do not count.
func (c *consumer) redeliverInOrder() {
	c.redeliveries = nil
	c.visitUnacked(func(seq uint64, d *delivery) {
		d.queued = false
		c.undelivered(seq)
	})
}
