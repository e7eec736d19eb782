package jetstream

//vigil:pure

import (
	"vigil/broker/jetstream/internal/seqs"
	"vigil/broker/jetstream/internal/tasks"
)

// One event can concern a million unacked messages. The consumer then handles them in a task.

// unackedWork is the work to examine an unacked message.
const unackedWork = 4

// consumerTask returns a task that calls step for a consumer, and stores its changes.
func (s *stream) consumerTask(name string, step func(*consumer, *consumerEnv) (done bool)) tasks.Task {
	return tasks.Task{Stream: s, Step: func() bool {
		e, c := s.engine, s.consumers.byName[name]
		if c == nil { // it was only in memory, and the broker was restarted
			return true
		}
		done := step(&c.consumer, e.newEnv(s))
		e.saveChanges(c)
		e.wake(c)
		return done
	}}
}

// then adds a task for the consumer to the running operation.
func (c *consumer) then(env *consumerEnv, step func(*consumer, *consumerEnv) (done bool)) {
	env.stream.queue.Then(env.stream.consumerTask(c.name, step))
}

// ackUpTo finishes the messages up to seq. If there are many, a task does most of the work.
func (c *consumer) ackUpTo(env *consumerEnv, seq uint64) {
	if !c.ackSome(env, seq) {
		env.stream.queue.Then(env.stream.ackTask(c.name, seq))
	}
}

func (s *stream) ackTask(name string, seq uint64) tasks.Task {
	t := s.consumerTask(name, func(c *consumer, env *consumerEnv) bool { return c.ackSome(env, seq) })
	t.Record = &tasks.Record{Kind: tasks.KindAck, Consumer: []byte(name), Seq: seq}
	return t
}

// ackSome does a step of ackUpTo. It reports whether all messages are finished.
func (c *consumer) ackSome(env *consumerEnv, seq uint64) (done bool) {
	for budget := env.meter.Step(); ; env.meter.Add(2 * unackedWork) { // the stream may have to delete the message, too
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
func (c *consumer) visitUnacked(env *consumerEnv, visit func(env *consumerEnv, seq uint64, d *delivery)) {
	if c.unacked.len() == 0 {
		return
	}
	seqs := c.unacked.seqs.Clone()
	c.then(env, func(c *consumer, env *consumerEnv) bool {
		for budget := env.meter.Step(); seqs.Len() > 0 && env.mayContinue(budget); env.meter.Add(unackedWork) {
			seq := seqs.Pop()
			if d := c.unacked.get(seq); d != nil {
				visit(env, seq, d)
			}
		}
		return seqs.Len() == 0
	})
}

// redeliverIf calls requeue for the unacked messages that match.
func (c *consumer) redeliverIf(env *consumerEnv, match func(*delivery) bool) {
	c.visitUnacked(env, func(env *consumerEnv, seq uint64, d *delivery) {
		if !d.queued && match(d) {
			c.requeue(env, seq, d)
		}
	})
}

// redeliverInOrder queues all unacked messages, sorted by sequence. Their last deliveries do not count.
func (c *consumer) redeliverInOrder(env *consumerEnv) {
	c.redeliveries = nil
	c.visitUnacked(env, func(_ *consumerEnv, seq uint64, d *delivery) {
		d.queued = false
		c.undelivered(seq)
	})
}
