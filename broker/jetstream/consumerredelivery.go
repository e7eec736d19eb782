package jetstream

import (
	"container/heap"
	"math"
	"slices"
	"time"
)

// This file decides when an unacked message is delivered again.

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

// clientDied gives the work of a client with a stale connection to other clients. It returns false
// if the client had none.
func (c *consumer) clientDied(env *consumerEnv, client uint64) bool {
	wasPinned := c.pull.pin.client == client
	if wasPinned {
		c.unpin(env, c.pull.pin.group, unpinTimeout)
	}
	return c.redeliverUnackedOf(env, client) || wasPinned
}

// redeliverUnackedOf delivers the unacked messages of a client with a stale connection again,
// without waiting for ack_wait. It returns false if the client had none.
func (c *consumer) redeliverUnackedOf(env *consumerEnv, client uint64) bool {
	return c.redeliverIf(env, func(d *delivery) bool { return d.client == client && d.delayedUntil == 0 })
}

// redeliverIf calls requeue for the unacked messages that match. It returns false if none does.
func (c *consumer) redeliverIf(env *consumerEnv, match func(*delivery) bool) bool {
	var seqs []uint64
	for seq, d := range c.unacked.bySeq {
		if !d.queued && match(d) {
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
func (c *consumer) ackWait(deliveries int) time.Duration { return c.config.ackWait(deliveries) }

func (c *consumerConfig) ackWait(deliveries int) time.Duration {
	if n := len(c.BackOff); n > 0 {
		return c.BackOff[min(max(deliveries, 1), n)-1] // deliveries is 0 after undelivered
	}
	return c.AckWait
}

// moveDeadlines applies a changed ack_wait or backoff to the unacked messages. old is the previous
// configuration.
func (c *consumer) moveDeadlines(old *consumerConfig) {
	if c.config.AckWait == old.AckWait && slices.Equal(c.config.BackOff, old.BackOff) {
		return
	}
	c.deadlines = nil
	for seq, d := range c.unacked.bySeq {
		switch {
		case d.queued:
		case d.delayedUntil > 0: // a client has chosen this time
			heap.Push(&c.deadlines, deadline{d.redeliverAt, seq})
		default:
			since := max(d.redeliverAt-int64(old.ackWait(d.deliveries)), 0)
			c.setDeadline(seq, d, after(since, c.ackWait(d.deliveries)))
		}
	}
}

// setDeadline sets the time at which a message is delivered again if no ack arrives.
func (c *consumer) setDeadline(seq uint64, d *delivery, at int64) {
	if c.config.AckPolicy == ackFlowControl { // it has no ack_wait: the client resets the consumer after a loss
		return
	}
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
