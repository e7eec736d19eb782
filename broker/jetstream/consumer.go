package jetstream

import (
	"container/heap"
	"math"
	"slices"
	"strconv"
	"time"

	"vigil/broker/internal/store"
)

// consumer is the state of a consumer: which messages were delivered and acked, and which one is
// next. It has no clock of its own. All times are in nanoseconds on the monotonic clock.
type consumer struct {
	name   string
	config consumerConfig
	filter filter
	// ackPrefix is the start of the ack subjects: $JS.ACK.<stream>.<consumer>.
	ackPrefix []byte

	// nextSeq is the first sequence in the stream that the consumer has not examined yet. selected
	// has the sequences of messages that must be delivered before the messages from nextSeq on. For
	// example, with the deliver policy last_per_subject, these are the last messages of all
	// subjects when the consumer was created.
	nextSeq  uint64
	selected []uint64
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
	exhausted     map[uint64]bool
	keepExhausted bool
	// redeliveries has the unacked messages that must be delivered again now, in this order.
	// deadlines has the times at which the other unacked messages must be delivered again.
	redeliveries []uint64
	deadlines    deadlineHeap

	pull pullQueue
	push pushState
	// lastActive is the last time at which a client used the consumer.
	lastActive int64
	// lastMsgTime is the time of the last delivered message, for replay_policy original.
	lastMsgTime int64

	// recordedSeq is the number of the last delivery that was recorded in changes. It is only used
	// with the ack policy none: deliverPending then records only the last of several deliveries.
	recordedSeq uint64

	// unsent is only used after the store has failed. It has the last deliveries, whose output was
	// not sent, see rewind.
	unsent []sequencePair

	// changes has the changes that saveChanges will store, encoded as in consumerstate.go. urgent
	// is set if a client waits for their commit.
	changes []byte
	delays  []byte // changes of kind changeDelayed, which are stored after the others
	urgent  bool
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
	// delayedUntil is redeliverAt on the wall clock if a client has chosen this time, see nak. Otherwise
	// it is 0.
	delayedUntil int64
}

// consumerEnv has what a consumer needs from the engine during a call. It is valid until the call
// returns.
type consumerEnv struct {
	now    int64
	source source
	out    *output
	// clockOffset is the wall clock minus the monotonic clock, in nanoseconds.
	clockOffset int64
	// findSubscriber and findListener return the ID of the client that subscribes to a subject, see
	// engine.
	findSubscriber func(subject []byte, needsAck bool) uint64
	findListener   func(subject []byte, queue string, needsAck bool) uint64
	// publishAdvisory publishes an event about the consumer, for example that a message has reached
	// max_deliver. more has further fields of the event.
	publishAdvisory func(c *consumer, event string, more map[string]any)
	// subjectChanges, streamsOf and capture are the same as in engine.
	subjectChanges uint64
	streamsOf      func(subject []byte) []*stream
	capture        func([]*stream, *newMessage)
}

// source reads the messages of the consumer's stream. [store.Stream] implements it.
type source interface {
	Get(seq uint64) (store.Message, bool)
	Next(seq uint64, f store.Filter, steps int) (m store.Message, found bool, next uint64)
}

func newConsumer(stream string, config consumerConfig, now int64) *consumer {
	c := &consumer{name: config.Name, unacked: unackedMessages{bySeq: make(map[uint64]*delivery)}, exhausted: make(map[uint64]bool), lastActive: now, nextSeq: 1}
	c.ackPrefix = []byte("$JS.ACK." + stream + "." + config.Name + ".")
	c.configure(config)
	return c
}

// configure sets a new configuration.
func (c *consumer) configure(config consumerConfig) {
	c.config, c.filter = config, config.filter()
	c.upcoming, c.hasAllUpcoming = nil, false
	c.push.configure(&config)
}

// maxUpcoming limits consumer.upcoming. A consumer that is further behind searches for its messages.
const maxUpcoming = 64

// messageStored must be called after a message was stored in the stream. It reports whether the
// consumer will deliver the message.
func (c *consumer) messageStored(seq uint64, subject []byte) (wanted bool) {
	if !c.filter.Matches(subject) {
		return false
	}
	c.pending++
	if c.hasAllUpcoming = c.hasAllUpcoming && len(c.upcoming) < maxUpcoming; c.hasAllUpcoming {
		c.upcoming = append(c.upcoming, seq)
	}
	return true
}

// messageRemoved must be called after a message was removed from the stream.
func (c *consumer) messageRemoved(seq uint64, subject []byte) {
	if c.unacked.get(seq) != nil {
		c.removeUnacked(seq)
		return
	}
	if c.exhausted[seq] {
		c.removeExhausted(seq)
		return
	}
	_, selected := slices.BinarySearch(c.selected, seq)
	if selected || seq >= c.nextSeq && c.filter.Matches(subject) {
		c.decrementPending()
	}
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
		for seq := range c.unacked.bySeq {
			c.removeUnacked(seq)
		}
		for seq := range c.exhausted {
			c.removeExhausted(seq)
		}
		c.selected, c.pending = nil, 0
	}
	if first > c.nextSeq {
		c.nextSeq = first
	}
	c.delivered.stream = max(c.delivered.stream, first-1)
}

// When deliverPending has reached one of these limits, it returns, so that other consumers can run.
const (
	maxStepOutput = 1 << 20 // bytes
	maxSkipped    = 5000    // messages that do not match the filter
)

// deliverPending delivers messages while clients can receive some, up to the limits above. It
// returns the time of its next call.
func (c *consumer) deliverPending(env *consumerEnv) (next int64) {
	c.requeueExpired(env)
	next = math.MaxInt64
	result := endOfStream
	for maxLen := len(env.out.b) + maxStepOutput; c.hasDemand(env); {
		if len(env.out.b) >= maxLen {
			next = env.now
			break
		}
		var m store.Message
		if m, result = c.nextMessage(env); result == notYet {
			next = c.retryTime(env, &m)
		}
		if result != messageFound || !c.deliver(env, &m) {
			break
		}
	}
	if c.config.AckPolicy == ackNone && c.recordedSeq != c.delivered.consumer {
		c.recordedSeq = c.delivered.consumer
		c.recordChange(changePosition, c.nextSeq, c.delivered.consumer, c.delivered.stream)
	}
	if c.config.DeliverSubject == "" {
		next = min(next, c.pull.expireRequests(env, c, result == endOfStream))
	} else {
		next = min(next, c.push.sendHeartbeat(env, c))
	}
	return min(next, c.deadlines.next(), c.inactiveAt())
}

// hasDemand reports whether a client can receive a message now: a subscriber of the deliver
// subject, or a client with a pull request.
func (c *consumer) hasDemand(env *consumerEnv) bool {
	if c.config.DeliverSubject != "" {
		return c.push.canSend(env, c)
	}
	return len(c.pull.requests) > 0
}

// nextResult is the result of nextMessage.
type nextResult uint8

const (
	endOfStream nextResult = iota
	messageFound
	notYet          // deliverPending must try again later, see retryTime
	ackLimitReached // max_ack_pending is reached
)

// nextMessage returns the next message to deliver: from redeliveries, then from selected, then from
// nextSeq on. The message stays there until recordDelivery removes it.
func (c *consumer) nextMessage(env *consumerEnv) (store.Message, nextResult) {
	for len(c.redeliveries) > 0 {
		seq := c.redeliveries[0]
		d := c.unacked.get(seq)
		isQueued := d != nil && d.queued
		if isQueued {
			if m, ok := env.source.Get(seq); ok {
				return m, messageFound
			}
		}
		c.redeliveries = c.redeliveries[1:] // the message was acked or removed
		if isQueued {
			c.removeUnacked(seq) // may clear redeliveries
		}
	}
	if limit := c.config.MaxAckPending; limit > 0 && len(c.unacked.bySeq) >= limit {
		return store.Message{}, ackLimitReached
	}
	for len(c.selected) > 0 {
		if m, ok := env.source.Get(c.selected[0]); ok {
			return c.applyReplayPolicy(env, m)
		}
		c.selected = c.selected[1:]
	}
	c.skipToUpcoming()
	m, ok, next := env.source.Next(c.nextSeq, c.filter, maxSkipped)
	if !ok && next > c.nextSeq {
		// No message before next matches. Look at one more message, to find out whether next is the
		// end of the stream.
		c.nextSeq = next
		m, ok, next = env.source.Next(c.nextSeq, c.filter, 1)
	}
	switch {
	case ok:
		c.nextSeq = m.Seq
		return c.applyReplayPolicy(env, m)
	case next > c.nextSeq:
		c.nextSeq = next
		return store.Message{}, notYet
	}
	c.hasAllUpcoming = len(c.filter) > 0 // without a filter, there is nothing to skip
	return store.Message{}, endOfStream
}

// skipToUpcoming moves nextSeq to the next message in upcoming, if there is one.
func (c *consumer) skipToUpcoming() {
	passed, _ := slices.BinarySearch(c.upcoming, c.nextSeq)
	if c.upcoming = slices.Delete(c.upcoming, 0, passed); len(c.upcoming) > 0 {
		c.nextSeq = c.upcoming[0]
	}
}

// applyReplayPolicy returns notYet if the replay policy is original and the message is not due yet.
func (c *consumer) applyReplayPolicy(env *consumerEnv, m store.Message) (store.Message, nextResult) {
	if c.config.ReplayPolicy == replayOriginal && env.now < c.replayTime(&m) {
		return m, notYet
	}
	return m, messageFound
}

// replayTime returns the time at which a message is due with the replay policy original. The
// interval between two deliveries is the interval at which the messages were stored.
func (c *consumer) replayTime(m *store.Message) int64 {
	if c.lastMsgTime == 0 {
		return 0
	}
	return c.deliveredAt + m.Time - c.lastMsgTime
}

// retryTime returns the time of the next attempt after nextMessage has returned notYet. If
// nextMessage has returned a message, too, the result is that message's replayTime. Otherwise
// nextMessage has skipped maxSkipped messages, and can continue at once.
func (c *consumer) retryTime(env *consumerEnv, m *store.Message) int64 {
	if m.Seq == 0 {
		return env.now
	}
	return c.replayTime(m)
}

// deliver sends a message to the subscriber or to the next pull request. It returns false if all
// pull requests have ended.
func (c *consumer) deliver(env *consumerEnv, m *store.Message) bool {
	d, deliveries, consumerSeq := c.unacked.get(m.Seq), 1, c.delivered.consumer+1
	pending := c.pending
	if d != nil {
		deliveries = d.deliveries + 1
	} else if pending > 0 {
		pending--
	}
	reply := append(make([]byte, 0, 128), c.ackPrefix...) // the ack subject, see parseAck
	for i, n := range [...]uint64{uint64(deliveries), m.Seq, consumerSeq, uint64(m.Time), pending} {
		if i > 0 {
			reply = append(reply, '.')
		}
		reply = strconv.AppendUint(reply, n, 10)
	}
	header, payload := m.Header, m.Payload
	if c.config.HeadersOnly {
		header, payload = withPayloadSize(header, len(payload)), nil
	}
	size := len(m.Subject) + len(reply) + len(header) + len(payload)
	target, client := []byte(c.config.DeliverSubject), c.push.client
	if len(target) == 0 {
		if target, client = c.pull.nextReceiver(env, size, c.config.AckPolicy != ackNone); target == nil {
			return false
		}
	}
	env.out.message(target, m.Subject, reply, header, payload)
	c.delivered = sequencePair{consumerSeq, max(c.delivered.stream, m.Seq)}
	c.deliveredAt, c.lastActive = env.now, env.now
	c.recordDelivery(m, d, client, env.now)
	if c.config.DeliverSubject == "" {
		c.pull.messageSent(env)
	} else {
		c.push.messageSent(env, c, size)
	}
	if len(c.push.streams) > 0 { // must be last: a stream can remove old messages to store this one
		env.capture(c.push.streams, &newMessage{subject: m.Subject, header: header, payload: payload})
	}
	return true
}

// recordDelivery updates the state after a delivery. d describes the earlier deliveries of the
// message, or is nil if this was the first one.
func (c *consumer) recordDelivery(m *store.Message, d *delivery, client uint64, now int64) {
	switch {
	case d != nil:
		c.redeliveries = c.redeliveries[1:]
		c.unacked.setDeliveries(d, d.deliveries+1)
		d.queued = false
	case len(c.selected) > 0: // m was the first message in selected
		c.selected = c.selected[1:]
		c.decrementPending()
		c.lastMsgTime = m.Time
	default:
		c.nextSeq = m.Seq + 1
		c.decrementPending()
		c.lastMsgTime = m.Time
	}
	if c.config.AckPolicy == ackNone {
		if d != nil { // the first delivery reached no subscriber, see undelivered
			c.removeUnacked(m.Seq)
		}
		c.finished = append(c.finished, m.Seq)
		return
	}
	if d == nil {
		d = &delivery{consumerSeq: c.delivered.consumer, deliveries: 1}
		c.unacked.add(m.Seq, d)
	}
	d.client = client
	c.setDeadline(m.Seq, d, after(now, c.ackWait(d.deliveries)))
	c.recordChange(changeDelivered, m.Seq, c.delivered.consumer, c.nextSeq)
}

// undelivered must be called if a delivered message reached no subscriber. The message is delivered
// again, and this delivery does not count.
func (c *consumer) undelivered(seq uint64) {
	d := c.unacked.get(seq)
	if d == nil {
		if c.config.AckPolicy != ackNone || seq >= c.nextSeq {
			return // already acked, or never delivered
		}
		// With the ack policy none, a delivered message is not in unacked. It is added for the
		// redelivery.
		d = &delivery{consumerSeq: c.delivered.consumer, deliveries: 1}
		c.unacked.add(seq, d)
	}
	c.unacked.setDeliveries(d, max(d.deliveries-1, 0))
	c.recordChange(changeUnacked, seq, d.consumerSeq, uint64(d.deliveries))
	if !d.queued {
		d.queued = true
		c.redeliveries = append(c.redeliveries, seq)
	}
}

// redeliverUnackedOf delivers the unacked messages of a client with a stale connection again,
// without waiting for ack_wait. It returns false if the client had none.
func (c *consumer) redeliverUnackedOf(env *consumerEnv, client uint64) bool {
	var seqs []uint64
	for seq, d := range c.unacked.bySeq {
		if d.client == client && !d.queued && d.delayedUntil == 0 {
			seqs = append(seqs, seq)
		}
	}
	slices.Sort(seqs)
	for _, seq := range seqs {
		if d := c.unacked.get(seq); d != nil { // requeue can publish an advisory, and a stream that stores it can drop messages
			c.requeue(env, seq, d)
		}
	}
	return len(seqs) > 0
}

// ackWait returns how long the consumer waits for an ack. deliveries is the number of deliveries of
// the message so far: with backoff, the wait depends on it.
func (c *consumer) ackWait(deliveries int) time.Duration {
	if n := len(c.config.BackOff); n > 0 {
		return c.config.BackOff[min(deliveries, n)-1]
	}
	return c.config.AckWait
}

// setDeadline sets the time at which a message is delivered again if no ack arrives.
func (c *consumer) setDeadline(seq uint64, d *delivery, at int64) {
	d.redeliverAt, d.delayedUntil = at, 0
	heap.Push(&c.deadlines, deadline{at, seq})
}

// requeueExpired calls requeue for the messages whose ack is overdue.
func (c *consumer) requeueExpired(env *consumerEnv) {
	for len(c.deadlines) > 0 && c.deadlines[0].at <= env.now {
		at, seq := c.deadlines[0].at, c.deadlines[0].seq
		heap.Pop(&c.deadlines)
		if d := c.unacked.get(seq); d != nil && !d.queued && d.redeliverAt == at {
			c.requeue(env, seq, d)
		}
	}
}

// requeue adds a message to redeliveries. If the message has reached max_deliver, requeue publishes
// an advisory instead and the message is not delivered again.
func (c *consumer) requeue(env *consumerEnv, seq uint64, d *delivery) {
	if limit := c.config.MaxDeliver; limit > 0 && d.deliveries >= limit {
		c.removeUnacked(seq)
		if c.keepExhausted {
			c.exhausted[seq] = true
			c.recordChange(changeExhausted, seq)
		}
		env.publishAdvisory(c, "max_deliver", map[string]any{"stream_seq": seq, "deliveries": d.deliveries})
		return
	}
	if !d.queued {
		d.queued = true
		c.redeliveries = append(c.redeliveries, seq)
	}
}

// removeUnacked removes a message from unacked.
func (c *consumer) removeUnacked(seq uint64) {
	c.unacked.remove(seq)
	c.recordChange(changeFinished, seq)
	if len(c.unacked.bySeq) == 0 {
		c.deadlines, c.redeliveries = nil, nil
	}
}

// removeExhausted removes a message from exhausted.
func (c *consumer) removeExhausted(seq uint64) {
	delete(c.exhausted, seq)
	c.recordChange(changeFinished, seq)
}

// ackFloor returns the position up to which all messages are acked.
func (c *consumer) ackFloor() sequencePair {
	if len(c.unacked.bySeq) == 0 {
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
	return len(c.exhausted) + c.unacked.redelivered
}

// inactiveAt returns the time at which the consumer reaches inactive_threshold, if no client uses
// it before.
func (c *consumer) inactiveAt() int64 {
	if c.config.InactiveThreshold <= 0 {
		return math.MaxInt64
	}
	last := c.lastActive
	if len(c.unacked.bySeq) > 0 { // a client may still be working on the last message
		last = max(last, after(c.deliveredAt, c.ackWait(1)))
	}
	return after(last, c.config.InactiveThreshold)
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

// deadline is the time at which a message is delivered again. If setDeadline is called again for
// the message, the old deadline stays in the heap. So a deadline is ignored unless it is equal to
// delivery.redeliverAt.
type deadline struct {
	at  int64
	seq uint64
}

// deadlineHeap is ordered by time, then by sequence. The earliest deadline is at index 0.
type deadlineHeap []deadline

func (d deadlineHeap) next() int64 {
	if len(d) == 0 {
		return math.MaxInt64
	}
	return d[0].at
}

func (d deadlineHeap) Len() int { return len(d) }
func (d deadlineHeap) Less(i, j int) bool {
	return d[i].at < d[j].at || d[i].at == d[j].at && d[i].seq < d[j].seq
}
func (d deadlineHeap) Swap(i, j int) { d[i], d[j] = d[j], d[i] }

// Push implements heap.Interface.
func (d *deadlineHeap) Push(x any) { *d = append(*d, x.(deadline)) }

// Pop implements heap.Interface.
func (d *deadlineHeap) Pop() any {
	last := len(*d) - 1
	x := (*d)[last]
	*d = (*d)[:last]
	return x
}

// withPayloadSize returns a header block with the header Nats-Msg-Size, for a message whose payload
// of that length is not sent.
func withPayloadSize(header []byte, payload int) []byte {
	b := append(openHeader(header), "Nats-Msg-Size: "...)
	b = strconv.AppendInt(b, int64(payload), 10)
	return append(b, "\r\n\r\n"...)
}
