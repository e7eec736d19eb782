package jetstream

import (
	"bytes"
	"maps"
	"slices"
)

// One event can concern a million unacked messages. The consumer then handles them in steps, and
// delivers nothing until the last step. So clients see the same deliveries as without steps.

// backlog is the work on unacked messages that needs further steps.
type backlog struct {
	// ackedUpTo is the sequence up to which an ack has finished all messages, or 0.
	ackedUpTo uint64
	// replies has the reply subjects of the acks that arrived since then. Each ack does a step, which
	// limits their number.
	replies [][]byte
	// passes has the unfinished passes, oldest first.
	passes []pass
	// staleClients has the IDs of clients that have failed during these passes.
	staleClients []map[uint64]bool
}

// pass examines the next unacked messages. It returns true if none is left.
type pass func(*consumerEnv) (done bool)

// unackedStep is the number of unacked messages that one step examines.
const unackedStep = 1000

// catchUp does a step of the backlog. It returns true if the backlog was empty.
func (c *consumer) catchUp(env *consumerEnv) bool {
	b := &c.backlog
	switch {
	case b.ackedUpTo > 0:
		c.ackUpTo(b.ackedUpTo)
	case len(b.replies) > 0:
		for _, reply := range b.replies {
			c.confirmAck(env, reply)
		}
		b.replies = nil
	case len(b.passes) > 0:
		if b.passes[0](env) && len(b.passes) > 0 { // an advisory can cause a purge, which ends all passes
			b.passes = slices.Delete(b.passes, 0, 1)
		}
	case len(b.staleClients) > 0:
		all := make(map[uint64]bool)
		for _, clients := range b.staleClients {
			maps.Copy(all, clients)
		}
		b.staleClients = nil
		c.redeliverUnackedOf(env, all)
	default:
		return true
	}
	return false
}

// finishAcks does a step of the acks in the backlog. It returns true if there are none. A consumer must
// finish them before it is reset or removed.
func (c *streamConsumer) finishAcks() bool {
	if c.backlog.ackedUpTo == 0 && len(c.backlog.replies) == 0 {
		return true
	}
	e := c.stream.engine
	c.catchUp(e.newEnv(c.stream))
	e.saveChanges(c)
	return false
}

// ackUpTo finishes the messages up to seq. If there are many, it leaves the others to catchUp.
func (c *consumer) ackUpTo(seq uint64) {
	seq, c.backlog.ackedUpTo = max(seq, c.backlog.ackedUpTo), 0
	for n := 0; ; n++ {
		first := min(c.unacked.seqs.first(), c.exhausted.first())
		switch {
		case first > seq, first == noSeq:
			return
		case n == purgeStep: // the stream may have to delete them
			c.backlog.ackedUpTo = seq
			return
		}
		c.finish(first)
	}
}

// confirmAck answers an ack, as soon as all its changes are recorded.
func (c *consumer) confirmAck(env *consumerEnv, reply []byte) {
	if c.backlog.ackedUpTo > 0 {
		c.backlog.replies = append(c.backlog.replies, bytes.Clone(reply))
		c.ackUpTo(c.backlog.ackedUpTo)
		return
	}
	c.urgent = true // the client waits for the commit
	env.out.respond(reply, nil, nil)
}

// startPass does the first step of a pass, and leaves the others to catchUp. It returns true if there
// are none.
func (c *consumer) startPass(env *consumerEnv, p pass) (done bool) {
	if done = p(env); !done {
		c.backlog.passes = append(c.backlog.passes, p)
	}
	return done
}

// redeliverIf calls requeue for the unacked messages that match. It returns false if it is certain
// that none does.
func (c *consumer) redeliverIf(env *consumerEnv, match func(*delivery) bool) bool {
	seqs, found := c.unacked.seqs.clone(), false
	done := c.startPass(env, func(env *consumerEnv) bool {
		for steps := unackedStep; steps > 0 && seqs.len() > 0; steps-- {
			seq := seqs.pop()
			if d := c.unacked.get(seq); d != nil && !d.queued && match(d) {
				steps -= c.requeueWork(d)
				c.requeue(env, seq, d)
				found = true
			}
		}
		return seqs.len() == 0
	})
	return found || !done
}

// redeliverInOrder queues all unacked messages, sorted by sequence. Their last deliveries do not count.
func (c *consumer) redeliverInOrder(env *consumerEnv) {
	seqs := c.unacked.seqs.clone()
	var sorted []uint64 // not in c.redeliveries yet: a nak or another pass can add to that between the steps
	c.startPass(env, func(*consumerEnv) bool {
		for range min(unackedStep, seqs.len()) {
			seq := seqs.pop()
			if d := c.unacked.get(seq); d != nil {
				d.queued, sorted = true, append(sorted, seq)
				c.undelivered(seq)
			}
		}
		if seqs.len() == 0 {
			c.redeliveries = sorted
		}
		return seqs.len() == 0
	})
}

// requeueWork returns the additional work of requeue, in the unit of unackedStep.
func (c *consumer) requeueWork(d *delivery) int {
	if c.reachedMaxDeliver(d) {
		return 10 // for the advisory
	}
	return 0
}
