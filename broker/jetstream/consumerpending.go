package jetstream

//vigil:pure

import (
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/seqs"
)

// selectedCount counts the messages in consumer.selected that the stream still has.
type selectedCount struct {
	examined int
	found    uint64
}

// step reports whether the count is complete.
func (n *selectedCount) step(c *consumer, budget store.Budget) (done bool) {
	for n.examined < len(c.selected) {
		if c.env.messages.Has(c.selected[n.examined]) {
			n.found++
		}
		n.examined++
		if budget.Spent() {
			break
		}
	}
	return n.examined == len(c.selected)
}

// newCount returns a function that does a step of the consumer's count. After the last one, it sets pending and
// returns true.
func (c *consumer) newCount() (step func() (done bool)) {
	var selected selectedCount
	return func() bool {
		stored, budget := c.env.messages, c.env.meter.Step()
		if !selected.step(c, budget) || !stored.PrepareCount(c.nextSeq, c.filter, budget) {
			return false
		}
		c.pending = selected.found + stored.Count(c.nextSeq, c.filter)
		return true
	}
}

// estimatePending sets pending to an upper limit, for the time until a count is complete. It reads no message.
func (c *consumer) estimatePending() {
	state := c.env.messages.State()
	c.pending = min(max(state.Last+1, c.nextSeq)-c.nextSeq, state.Messages)
}

// After a restart or a restore, the engine counts for all consumers of a stream together. It first completes the steps
// of newHeldCount. It then counts the rest in one of three ways: with countRestQuickly, with countRest, or by passing
// each message from next on to countMessage.

// newHeldCount returns a function that does a step of checking the held messages. It drops the unacked ones that the
// stream no longer has, because a consumer stores such a change later than the stream does. After the last step, the
// function sets pending to the number of selected messages, and returns true.
func (c *consumer) newHeldCount() (step func(store.Budget) (done bool)) {
	var selected selectedCount
	unchecked := c.held()
	return func(budget store.Budget) bool {
		done := c.dropRemoved(&unchecked.unacked, c.removeUnacked, budget) &&
			c.dropRemoved(&unchecked.exhausted, c.removeExhausted, budget) &&
			selected.step(c, budget)
		if done {
			c.pending = selected.found
		}
		return done
	}
}

// dropRemoved empties unchecked, and calls remove for the messages that the stream does not have. It returns false if
// it needs another step.
func (c *consumer) dropRemoved(unchecked *seqs.Set, remove func(seq uint64), budget store.Budget) (done bool) {
	for unchecked.Len() > 0 {
		if budget.Spent() {
			return false
		}
		seq := unchecked.Pop()
		if !c.env.messages.Has(seq) {
			remove(seq)
		}
	}
	return true
}

// countRestQuickly adds the messages from next on to pending. It does nothing and returns false if that would take long.
func (c *consumer) countRestQuickly() (done bool) {
	if !c.env.messages.CountsQuickly(c.nextSeq, c.filter) {
		return false
	}
	c.pending += c.env.messages.Count(c.nextSeq, c.filter)
	return true
}

// countRest does a step of counting the messages from next on. After the last one, it adds them to pending and returns
// true.
func (c *consumer) countRest(budget store.Budget) (done bool) {
	if !c.env.messages.PrepareCount(c.nextSeq, c.filter, budget) {
		return false
	}
	c.pending += c.env.messages.Count(c.nextSeq, c.filter)
	return true
}

// countMessage adds a message to pending, if the consumer will deliver it.
func (c *consumer) countMessage(seq uint64, subject []byte) {
	if c.willReach(seq, subject) {
		c.pending++
	}
}
