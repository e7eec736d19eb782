package jetstream

//vigil:pure

import (
	"cmp"
	"slices"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
)

// checkReset returns an error if the deliver policy does not allow a reset to seq. 0 means the ack
// floor.
func (c *consumer) checkReset(seq uint64) *api.Error {
	problem := ""
	switch policy := c.config.DeliverPolicy; {
	case seq == 0, policy == api.DeliverAll:
	case policy == api.DeliverFromSeq:
		if seq < c.config.OptStartSeq {
			problem = "below start seq"
		}
	case policy == api.DeliverFromTime:
		if seq < c.env.messages.SeqAt(clock.Nanoseconds(*c.config.OptStartTime)) {
			problem = "below start time"
		}
	default:
		problem = "not allowed"
	}
	if problem != "" {
		return api.Errorf(400, 10204, "invalid reset: %s", problem)
	}
	return nil
}

// selectedAfterReset returns the value of selected after a reset to seq. With a reset to the ack floor, the messages
// between the selected ones must still be skipped.
func (c *consumer) selectedAfterReset(seq uint64) []uint64 {
	if len(c.selected) == 0 || seq != c.ackFloor().stream+1 {
		return nil
	}
	again := slices.AppendSeq(make([]uint64, 0, c.unacked.len()+len(c.selected)), c.unacked.seqs.All())
	overlaps := len(again) > 0 && again[len(again)-1] > c.selected[0] // only after rewind
	again = append(again, c.selected...)
	if overlaps {
		slices.Sort(again)
	}
	return again
}

// consumerReset makes a consumer start again. Its steps only encode the new state, and apply replaces the old one. So a
// crash leaves one of the two.
type consumerReset struct {
	consumer *consumer
	// seq is the sequence at which the consumer starts again.
	seq      uint64
	selected []uint64
	encoded  encodedSelection
}

// newReset prepares a reset to seq, or to the first message after the ack floor if seq is 0. seq must have passed
// checkReset.
func (c *consumer) newReset(seq uint64) *consumerReset {
	seq = cmp.Or(seq, c.ackFloor().stream+1)
	return &consumerReset{consumer: c, seq: seq, selected: c.selectedAfterReset(seq)}
}

// step continues to encode the new state. It returns true if apply may follow.
func (r *consumerReset) step() (done bool) {
	c := r.consumer
	return !c.isStored() || r.encoded.step(r.selected, c.env.meter)
}

// apply forgets all deliveries. The next one has the number 1. apply returns true if the consumer skips messages that it
// has needed so far. The caller must then count the pending messages.
func (r *consumerReset) apply() (skipsMessages bool) {
	c := r.consumer
	skipsMessages = r.seq > c.ackFloor().stream+1 || c.exhausted.Len() > 0
	c.selected, c.encodedSelected = r.selected, r.encoded
	if r.selected == nil {
		c.nextSeq = r.seq
	}
	c.removeAllUnacked()
	c.upcoming, c.hasAllUpcoming = nil, false
	c.delivered = sequencePair{0, r.seq - 1}
	c.deliveredAt, c.ackedAt, c.lastMsgTime = 0, 0, 0
	c.push.restartFlowControl()
	c.cleared, c.urgent = true, true // the client waits for the commit
	c.markActive()
	return skipsMessages
}
