package consumer

//vigil:pure

import (
	"slices"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/seqs"
)

// A consumer passes a removed message at once, before the removal is committed. If that commit fails, the stream has
// the message again. A stored consumer then loses its own changes, too. A consumer in memory uses savepoints instead.

// savepoint has what a consumer in memory needs to undo the removals of one commit.
type savepoint struct {
	commit store.CommitPoint
	// These three fields have the position before the first removal. All later deliveries wait for the commit, so no
	// client has received them if it fails.
	nextSeq, deliveredSeq uint64
	selected              []uint64
	// removed has the unacked and exhausted messages that were removed one at a time. cleared has those of full purges.
	removed []heldMessage
	cleared []clearedMessages
}

// heldMessage is an unacked message with its delivery, or an exhausted message.
type heldMessage struct {
	seq         uint64
	delivery    delivery
	isExhausted bool
}

type clearedMessages struct {
	unacked   unackedMessages
	exhausted seqs.Set
}

// savepointFor returns the savepoint for a commit, and adds it if necessary. It returns nil if the consumer needs none.
func (c *State) savepointFor(commit store.CommitPoint) *savepoint {
	if c.env.stores(&c.Config) || commit.Reached() {
		return nil
	}
	if n := len(c.savepoints); n == 0 || c.savepoints[n-1].commit != commit {
		c.dropCommittedSavepoints()
		c.savepoints = append(c.savepoints, savepoint{commit: commit, nextSeq: c.nextSeq, deliveredSeq: c.delivered.stream, selected: c.selected})
	}
	return &c.savepoints[len(c.savepoints)-1]
}

// SavepointCommit returns the commit of the last savepoint, if there is one. Deliveries must wait for it.
func (c *State) SavepointCommit() store.CommitPoint {
	if len(c.savepoints) == 0 {
		return store.CommitPoint{}
	}
	return c.savepoints[len(c.savepoints)-1].commit
}

func (c *State) dropCommittedSavepoints() {
	c.savepoints = slices.DeleteFunc(c.savepoints, func(p savepoint) bool { return p.commit.Reached() })
}

// saveHeld must be called before the consumer forgets a message that the stream has just removed.
func (c *State) saveHeld(m heldMessage) {
	if p := c.savepointFor(c.env.Messages.NextCommit()); p != nil {
		p.removed = append(p.removed, m)
	}
}

// saveStart saves the position that a new consumer would have if the stream had removed no messages.
func (c *State) saveStart(seq uint64) {
	if p := c.savepointFor(c.env.Messages.CommitOfRemovals()); p != nil {
		p.nextSeq, p.deliveredSeq = seq, seq-1
	}
}

// undoRemovals returns to the first savepoint whose commit has failed.
func (c *State) undoRemovals() {
	c.dropCommittedSavepoints()
	if len(c.savepoints) == 0 {
		return
	}
	for _, p := range c.savepoints {
		c.holdAllAgain(&p)
	}
	first := c.savepoints[0]
	c.savepoints = nil
	c.nextSeq = min(c.nextSeq, first.nextSeq) // a reset may have moved the consumer further back
	c.delivered.stream = min(c.delivered.stream, first.deliveredSeq)
	c.selected = slices.Concat(first.selected, c.selected) // Rewind sorts them
	c.lost = slices.DeleteFunc(c.lost, func(a AckSubject) bool { return c.env.Messages.Has(a.streamSeq) })
}

// holdAllAgain calls holdAgain for the messages of a savepoint.
func (c *State) holdAllAgain(p *savepoint) {
	for _, m := range p.removed {
		c.holdAgain(m)
	}
	for _, all := range p.cleared {
		for seq := range all.unacked.seqs.All() {
			c.holdAgain(heldMessage{seq: seq, delivery: *all.unacked.get(seq)})
		}
		for seq := range all.exhausted.All() {
			c.holdAgain(heldMessage{seq: seq, isExhausted: true})
		}
	}
}

// holdAgain makes a message unacked or exhausted again, if the stream has it.
func (c *State) holdAgain(m heldMessage) {
	willBeReached := m.seq >= c.nextSeq // after a reset
	if willBeReached || !c.env.Messages.Has(m.seq) {
		return
	}
	if m.isExhausted {
		c.exhausted.Add(m.seq)
		return
	}
	d := c.unacked.add(m.seq, m.delivery)
	if d.queued {
		c.redeliveries = append(c.redeliveries, m.seq)
		return
	}
	c.setDeadline(m.seq, d, d.redeliverAt)
	d.delayedUntil = m.delivery.delayedUntil // setDeadline has cleared it
}
