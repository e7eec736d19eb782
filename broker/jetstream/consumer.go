package jetstream

//vigil:pure

import (
	"math"
	"slices"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/due"
	"vigil/broker/jetstream/internal/output"
	"vigil/broker/jetstream/internal/seqs"
)

// consumer is the state of a consumer: which messages were delivered and acked, and which one is
// next. It has no clock of its own. All times are in nanoseconds on the monotonic clock.
type consumer struct {
	name   string
	config api.ConsumerConfig
	filter store.Filter
	// ackPrefix is the start of the ack subjects: $JS.ACK.<stream>.<consumer>.
	ackPrefix []byte

	// nextSeq is the first sequence in the stream that the consumer has not examined yet. selected
	// has the sequences of messages that must be delivered before the messages from nextSeq on. For
	// example, with the deliver policy last_per_subject, these are the last messages of all
	// subjects when the consumer was created. Its elements are never overwritten, see freeze.
	nextSeq  uint64
	selected []uint64
	// encodedSelected prepares selected for the store, after the creation or a reset of the consumer.
	encodedSelected encodedSelection
	// pending is the number of messages that match the filter and were never delivered
	// (num_pending).
	pending uint64
	// upcoming has the sequences of the next messages that match the filter, so that the consumer
	// need not search for them. It may have only some of them, but none is left out before the last
	// one. hasAllUpcoming is set if it has all, up to the end of the stream.
	upcoming       []uint64
	hasAllUpcoming bool

	// delivered has the sequences of the last delivery. ackedAt is the time of the last ack.
	delivered            sequencePair
	deliveredAt, ackedAt int64
	// unacked has the delivered messages without an ack, by sequence.
	unacked unackedMessages
	// exhausted has the unacked messages that reached max_deliver. They are not delivered again.
	// But a stream with the retention policy workqueue or interest must keep them, so keepExhausted
	// is set for its consumers. Consumers of other streams forget them.
	exhausted     seqs.Set
	keepExhausted bool
	// redeliveries has the unacked messages that must be delivered again now, in this order.
	// deadlines has the times at which the other unacked messages must be delivered again. If a message gets a
	// new deadline, the old one stays in the heap. So a deadline is ignored unless it is equal to delivery.redeliverAt.
	redeliveries []uint64
	deadlines    due.Heap

	pull pullQueue
	push pushState
	// lastActive is the last time at which a client used the consumer.
	lastActive int64
	// lastMsgTime is the time of the last delivered message, for replay_policy original.
	// replayEnd is the last sequence that the stream had when the consumer started. Later messages
	// are not delayed.
	lastMsgTime int64
	replayEnd   uint64
	// paused is set from the start of a pause until the advisory about its end, see checkPause.
	paused bool
	// lost has unacked messages that were removed from the stream, until adviseLost reports them.
	lost []ackSubject

	// recorded is the position to which the recorded changes lead, see recordPosition.
	recorded consumerPosition

	// unsent is only used after the store has failed. It has the last deliveries, whose output was
	// not sent, see rewind.
	unsent []sequencePair

	// changes has the changes that saveChanges will store, encoded as in consumerstate.go. urgent
	// is set if a client waits for their commit.
	changes []byte
	delays  []byte // changes of kind changeDelayed, which are stored after the others
	urgent  bool
	// cleared is set if saveChanges must store the whole state, see removeAllUnacked.
	cleared bool
	// finished has the messages that this consumer does not need any more. The stream may delete
	// them, see deleteFinished.
	finished []uint64
}

// sequencePair has the two sequences of a delivery. consumer is the number of the delivery: 1, 2, 3
// and so on. stream is the sequence of the message.
type sequencePair struct{ consumer, stream uint64 }

// delivery describes an unacked message. A message whose delivery reached no subscriber stays
// unacked, but this delivery does not count.
type delivery struct {
	consumerSeq uint64 // number of the first delivery, see sequencePair
	deliveries  int    // how often the message was delivered
	redeliverAt int64  // time of the next delivery, if no ack arrives before
	client      uint64 // ID of the client that received the message, see Subscriber of [service.Account]
	queued      bool   // the message is in redeliveries
	generation  uint32 // of the last snapshot that has the message, or began before its delivery
	// delayedUntil is redeliverAt on the wall clock if a client has chosen this time, see nak. Otherwise
	// it is 0.
	delayedUntil int64
}

// consumerEnv has what a consumer needs from the engine during a call. It is valid until the call
// returns.
type consumerEnv struct {
	now    int64
	stream *stream
	source source
	meter  *store.Meter
	// message holds the result of nextMessage. All consumers of an engine share it.
	message    *store.Message
	out        *output.Buffer
	ackNumbers *[5]decimalWriter
	// clockOffset is the wall clock minus the monotonic clock, in nanoseconds.
	clockOffset int64
	// findSubscriber and findListener return the ID of the client that subscribes to a subject, see
	// engine.
	findSubscriber func(subject []byte, needsAck bool) uint64
	findListener   func(subject []byte, queue string, needsAck bool) uint64
	subjectChanges uint64 // the same as in engine
	consumerHost
}

// consumerHost has the methods of the engine that a consumer calls. Method values would need an allocation for each call.
type consumerHost interface {
	// publishAdvisory publishes an event about the consumer, for example that a message has reached
	// max_deliver. more has further fields of the event.
	publishAdvisory(c *consumer, event string, more map[string]any)
	streamsOf(subject []byte) []*stream
	capture([]*stream, *newMessage)
}

// mayContinue reports whether a loop may handle another element, see queue.mayContinue.
func (env *consumerEnv) mayContinue(budget store.Budget) bool {
	return env.stream.queue.MayContinue(budget)
}

// source reads the messages of the consumer's stream. [store.Stream] implements it.
type source interface {
	Get(seq uint64) (store.Message, bool)
	NextSeq() uint64
	ReadNext(m *store.Message, seq uint64, f store.Filter, budget store.Budget) (found bool, next uint64)
}

func newConsumer(stream string, config api.ConsumerConfig, now int64) *consumer {
	c := &consumer{name: config.Name, unacked: newUnackedMessages(), lastActive: now, nextSeq: 1}
	c.ackPrefix = []byte("$JS.ACK." + stream + "." + config.Name + ".")
	c.configure(config)
	return c
}

// configure sets a new configuration.
func (c *consumer) configure(config api.ConsumerConfig) {
	c.config, c.filter = config, config.Filter()
	c.upcoming, c.hasAllUpcoming = nil, false
	c.push.configure(&config)
}

// maxUpcoming limits consumer.upcoming. A consumer that is further behind searches for its messages.
const maxUpcoming = 64

// messageStored must be called after a message was stored in the stream. It reports whether the
// consumer will deliver the message.
func (c *consumer) messageStored(seq uint64, subject []byte) (wanted bool) {
	if seq < c.nextSeq || !c.filter.Matches(subject) { // a consumer can start after the end of the stream
		return false
	}
	c.pending++
	if c.hasAllUpcoming = c.hasAllUpcoming && len(c.upcoming) < maxUpcoming; c.hasAllUpcoming {
		c.upcoming = append(c.upcoming, seq)
	}
	return true
}

// messageRemoved must be called after a message was removed from the stream. If the message was
// unacked, the caller must wake the consumer.
func (c *consumer) messageRemoved(seq uint64, subject []byte) (wasUnacked bool) {
	if d := c.unacked.get(seq); d != nil {
		c.lost = append(c.lost, ackSubject{streamSeq: seq, consumerSeq: d.consumerSeq, deliveries: uint64(d.deliveries)})
		c.removeUnacked(seq)
		return true
	}
	if c.exhausted.Has(seq) {
		c.removeExhausted(seq)
		return false
	}
	_, selected := slices.BinarySearch(c.selected, seq)
	if selected || seq >= c.nextSeq && c.filter.Matches(subject) {
		c.decrementPending()
	}
	return false
}

// adviseLost publishes an advisory for each unacked message that was removed from the stream.
// messageRemoved cannot do that: the store calls it, and a stream may store the advisory. It returns false if it has
// left some for the next call.
func (c *consumer) adviseLost(env *consumerEnv) (done bool) {
	for budget := env.meter.Step(); len(c.lost) > 0; env.meter.Add(unackedWork) {
		if !env.mayContinue(budget) {
			return false
		}
		lost := c.lost[0]
		c.lost = c.lost[1:]
		c.adviseTerminated(env, &lost, "Unacknowledged message was deleted")
	}
	c.lost = nil
	return true
}

func (c *consumer) decrementPending() {
	if c.pending > 0 {
		c.pending--
	}
}

// streamPurged must be called after a purge. first is the first sequence that the stream now has.
// empty is set if the purge has removed all messages: messageRemoved was not called for them.
func (c *consumer) streamPurged(first uint64, empty bool) {
	if empty {
		c.removeAllUnacked()
		c.selected, c.pending = nil, 0
	}
	if first > c.nextSeq {
		c.nextSeq = first
	}
	c.delivered.stream = max(c.delivered.stream, first-1)
}

// removeUnacked removes a message from unacked.
func (c *consumer) removeUnacked(seq uint64) {
	c.unacked.remove(seq)
	c.recordChange(changeFinished, seq)
	if c.unacked.len() == 0 {
		c.deadlines, c.redeliveries = due.Heap{}, nil
	}
}

// removeExhausted removes a message from exhausted.
func (c *consumer) removeExhausted(seq uint64) {
	c.exhausted.Remove(seq)
	c.recordChange(changeFinished, seq)
}

// removeAllUnacked empties unacked and exhausted.
func (c *consumer) removeAllUnacked() {
	c.cleared = c.cleared || c.unacked.len()+c.exhausted.Len() > 0
	c.unacked.clear()
	c.exhausted, c.deadlines, c.redeliveries = seqs.Set{}, due.Heap{}, nil
}

// atAckLimit reports whether the consumer has reached max_ack_pending.
func (c *consumer) atAckLimit() bool {
	return c.config.MaxAckPending > 0 && c.unacked.len() >= c.config.MaxAckPending
}

// ackFloor returns the position up to which all messages are acked.
func (c *consumer) ackFloor() sequencePair {
	if c.unacked.len() == 0 {
		return c.delivered
	}
	seq, d := c.unacked.first()
	return sequencePair{d.consumerSeq - 1, seq - 1}
}

// redelivered returns the number of unacked messages that were delivered more than once.
func (c *consumer) redelivered() int {
	if c.config.MaxDeliver == 1 { // the messages in exhausted were delivered only once
		return c.unacked.redelivered
	}
	return c.exhausted.Len() + c.unacked.redelivered
}

// inactiveAt returns the time at which the consumer reaches inactive_threshold, if no client uses
// it before.
func (c *consumer) inactiveAt() int64 {
	if c.config.InactiveThreshold <= 0 {
		return math.MaxInt64
	}
	last := c.lastActive
	if c.unacked.len() > 0 { // a client may still be working on the last message
		last = max(last, clock.After(c.deliveredAt, c.ackWait(1)))
	}
	return clock.After(last, c.config.InactiveThreshold)
}

// isInactive reports whether no client has used the consumer for longer than inactive_threshold. If
// a client uses it now, isInactive also updates lastActive.
func (c *consumer) isInactive(env *consumerEnv) bool {
	if env.now < c.inactiveAt() {
		return false
	}
	if c.config.DeliverSubject == "" {
		c.pull.removeUnsubscribed(env)
	}
	if len(c.pull.requests) > 0 || c.config.DeliverSubject != "" && c.push.hasSubscriber(env, c) {
		c.lastActive = env.now
		return false
	}
	return true
}
