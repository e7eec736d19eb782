package consumer

//vigil:pure

import (
	"vigil/broker/jetstream/internal/seqs"
	"vigil/broker/jetstream/internal/tasks"
)

// One event can concern a million unacked messages. The consumer then handles them in a task.

// unackedWork is the work to examine an unacked message.
const unackedWork = 4

// then adds a task for the consumer to the running operation.
func (c *State) then(step func(*State) (done bool)) { c.env.Host.Then(c.Name, nil, step) }

// ackUpTo finishes the messages up to seq. If there are many, a task does most of the work. It has a record, so that a
// restart completes it.
func (c *State) ackUpTo(seq uint64) {
	done := c.AckSome(seq)
	if done {
		return
	}
	record := &tasks.Record{Kind: tasks.KindAck, Consumer: []byte(c.Name), Seq: seq}
	c.env.Host.Then(c.Name, record, func(c *State) bool { return c.AckSome(seq) })
}

// TakeBack gives the pin and the unacked messages of clients with stale connections to other clients, without waiting for
// ack_wait. It calls checkHolder only for clients that hold such work. It returns true if the caller must wake the consumer.
func (c *State) TakeBack(checkHolder func(client uint64) (isDead bool)) (wake bool) {
	wasPinned := checkHolder(c.pull.pin.client)
	if wasPinned {
		c.endPin(c.pull.pin.group, unpinTimeout)
	}
	c.redeliverIf(func(d *delivery) bool { return d.delayedUntil == 0 && checkHolder(d.client) })
	return wasPinned
}

// AckSome does a step of finishing the messages up to seq. It reports whether all of them are finished.
func (c *State) AckSome(seq uint64) (done bool) {
	for budget := c.env.Meter.Step(); ; c.env.Meter.Add(2 * unackedWork) { // the stream may have to delete the message, too
		switch first := min(c.unacked.seqs.First(), c.exhausted.First()); {
		case first > seq, first == seqs.None:
			return true
		case budget.Spent():
			return false
		default:
			c.finish(first)
		}
	}
}

// visitUnacked adds a task that calls visit for each unacked message, in the order of their sequences.
func (c *State) visitUnacked(visit func(seq uint64, d *delivery)) {
	if c.unacked.len() == 0 {
		return
	}
	unvisited := c.unacked.seqs.Clone()
	c.then(func(c *State) bool {
		for budget := c.env.Meter.Step(); unvisited.Len() > 0 && c.env.Queue.MayContinue(budget); c.env.Meter.Add(unackedWork) {
			seq := unvisited.Pop()
			if d := c.unacked.get(seq); d != nil {
				visit(seq, d)
			}
		}
		return unvisited.Len() == 0
	})
}

// redeliverIf calls requeue for the unacked messages that match.
func (c *State) redeliverIf(match func(*delivery) bool) {
	c.visitUnacked(func(seq uint64, d *delivery) {
		if !d.queued && match(d) {
			c.requeue(seq, d)
		}
	})
}
