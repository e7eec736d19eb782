package consumer

//vigil:pure

import (
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/seqs"
)

// selectedCount counts the messages in State.selected that the stream still has.
type selectedCount struct {
	examined int
	found    uint64
}

// step reports whether the count is complete.
func (n *selectedCount) step(c *State, budget store.Budget) (done bool) {
	for n.examined < len(c.selected) {
		if c.env.Messages.Has(c.selected[n.examined]) {
			n.found++
		}
		n.examined++
		if budget.Spent() {
			break
		}
	}
	return n.examined == len(c.selected)
}

// NewCount returns a function that does a step of the consumer's count. After the last one, it sets pending and
// returns true.
func (c *State) NewCount() (step func() (done bool)) {
	var selected selectedCount
	return func() bool {
		stored, budget := c.env.Messages, c.env.Meter.Step()
		ready := selected.step(c, budget) && stored.PrepareCount(c.nextSeq, c.Filter, budget)
		if !ready {
			return false
		}
		c.pending = selected.found + stored.Count(c.nextSeq, c.Filter)
		return true
	}
}

// EstimatePending sets pending to an upper limit, for the time until a count is complete. It reads no message.
func (c *State) EstimatePending() {
	state := c.env.Messages.State()
	c.pending = min(max(state.Last+1, c.nextSeq)-c.nextSeq, state.Messages)
}

// After a restart or a restore, the engine counts for all consumers of a stream together. It first completes the steps
// of NewHeldCount. It then counts the rest in one of three ways: with CountRestQuickly, with CountRest, or by passing
// each message from Next on to CountMessage.

// NewHeldCount returns a function that does a step of checking the held messages. It drops the unacked ones that the
// stream no longer has, because a consumer stores such a change later than the stream does. After the last step, the
// function sets pending to the number of selected messages, and returns true.
func (c *State) NewHeldCount() (step func(store.Budget) (done bool)) {
	var selected selectedCount
	unchecked := c.Held()
	return func(budget store.Budget) bool {
		done := c.dropRemoved(&unchecked.Unacked, c.removeUnacked, budget) &&
			c.dropRemoved(&unchecked.Exhausted, c.removeExhausted, budget) &&
			selected.step(c, budget)
		if done {
			c.pending = selected.found
		}
		return done
	}
}

// dropRemoved empties unchecked, and calls remove for the messages that the stream does not have. It returns false if
// it needs another step.
func (c *State) dropRemoved(unchecked *seqs.Set, remove func(seq uint64), budget store.Budget) (done bool) {
	for unchecked.Len() > 0 {
		if budget.Spent() {
			return false
		}
		seq := unchecked.Pop()
		if !c.env.Messages.Has(seq) {
			remove(seq)
		}
	}
	return true
}

// CountRestQuickly adds the messages from Next on to pending. It does nothing and returns false if that would take long.
func (c *State) CountRestQuickly() (done bool) {
	if !c.env.Messages.CountsQuickly(c.nextSeq, c.Filter) {
		return false
	}
	c.pending += c.env.Messages.Count(c.nextSeq, c.Filter)
	return true
}

// CountRest does a step of counting the messages from Next on. After the last one, it adds them to pending and returns
// true.
func (c *State) CountRest(budget store.Budget) (done bool) {
	ready := c.env.Messages.PrepareCount(c.nextSeq, c.Filter, budget)
	if !ready {
		return false
	}
	c.pending += c.env.Messages.Count(c.nextSeq, c.Filter)
	return true
}

// CountMessage adds a message to pending, if the consumer will deliver it.
func (c *State) CountMessage(seq uint64, subject []byte) {
	if c.willReach(seq, subject) {
		c.pending++
	}
}
