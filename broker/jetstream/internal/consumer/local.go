package consumer

//vigil:pure

import (
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
)

// A mirror or source of the same engine takes the messages of a consumer directly. Nothing is sent, and each message is
// acked together with its copy.

// BeginTaking must be called before a series of calls of Peek and Take. It returns false if the consumer is paused.
func (c *State) BeginTaking() (ok bool) {
	c.MarkActive()
	c.checkPause()
	return !c.paused
}

// Peek returns the next message, which is valid until the next call for any consumer. Without one, searchesOn is set if
// the search needs another step. It is not set for a message that is not due yet.
func (c *State) Peek(budget store.Budget) (m *store.Message, searchesOn bool) {
	m, result := c.nextMessage(budget)
	if result != messageFound {
		return nil, result == notYet && m == nil
	}
	return m, false
}

// Take records the delivery and the ack of the message from Peek.
func (c *State) Take(m *store.Message) {
	now := c.env.Clock.Now
	c.delivered = sequencePair{c.delivered.consumer + 1, max(c.delivered.stream, m.Seq)}
	c.deliveredAt, c.ackedAt = now, now
	c.recordDelivery(m, c.unacked.get(m.Seq), 0, now)
	c.ack(m.Seq)
}

// Lag returns the number of messages that are pending or unacked.
func (c *State) Lag() uint64 { return c.pending + uint64(c.unacked.len()) }

// RedeliverInOrder queues all unacked messages, sorted by sequence. Their last deliveries do not count.
func (c *State) RedeliverInOrder() {
	c.redeliveries = nil
	c.visitUnacked(func(seq uint64, d *delivery) {
		d.queued = false
		c.undelivered(seq)
	})
}

// An update has three parts: CheckUpdate, Configure and FinishUpdate. Between them, the engine updates its index of
// consumers and stores the configuration.

// CheckUpdate returns an error if the consumer cannot get a configuration.
func (c *State) CheckUpdate(config *api.ConsumerConfig) *api.Error {
	if err := config.CheckUpdate(&c.Config); err != nil {
		return err
	}
	if config.DeliverSubject != c.Config.DeliverSubject && c.push.hasSubscriber(c) {
		return api.Errorf(400, 10013, "consumer name already in use")
	}
	return nil
}

// Configure sets a new configuration.
func (c *State) Configure(config api.ConsumerConfig) {
	c.Config, c.Filter = config, config.Filter()
	c.cursor = store.Cursor{}
	c.upcoming, c.hasAllUpcoming = nil, false
	c.push.configure(&config)
}

// FinishUpdate applies a changed configuration to the unacked messages and the waiting clients. old is the previous one.
func (c *State) FinishUpdate(old *api.ConsumerConfig) {
	c.moveDeadlines(old)
	if c.Config.DeliverSubject != old.DeliverSubject { // the unacked messages were sent to another subscriber
		c.push.restartFlowControl()
		c.redeliverIf(func(*delivery) bool { return true })
	}
	if c.Config.RateLimit != old.RateLimit {
		c.push.rate = newRateLimit(c.Config.RateLimit, c.env.StreamConfig.MaxMsgSize)
	}
	if c.Config.PriorityPolicy != old.PriorityPolicy {
		c.pull.changePriorityPolicy()
	}
}
