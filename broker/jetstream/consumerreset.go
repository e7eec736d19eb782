package jetstream

import (
	"cmp"
	"slices"

	"vigil/internal/wire"
)

// consumerReset makes a consumer start again: at a sequence, or after its ack floor.
func (e *engine) consumerReset(r *apiRequest) (any, *apiError) {
	c, err := e.consumer(r)
	if err != nil {
		return nil, err // nats-server does not answer
	}
	var request struct {
		Seq uint64 `json:"seq"`
	}
	if err := r.parse(&request); err != nil {
		return nil, err
	}
	if err := c.checkReset(request.Seq); err != nil {
		return nil, err
	}
	again := func() (any, *apiError) { return e.consumerReset(r) }
	if !c.finishAcks() {
		return c.stream.answerLater(r, c.finishAcks, again)
	}
	s, seq := c.stream, cmp.Or(request.Seq, c.ackFloor().stream+1)
	count := func() bool { return s.stored.PrepareCount(seq, c.filter, countStep) }
	if !count() { // other requests run between the steps, so this one is checked again after them
		return s.answerLater(r, count, again)
	}
	e.resetConsumer(c, seq)
	info := c.info() // before the first delivery: a mirror continues after the position in it
	answer := func() (any, *apiError) { return e.answerReset(r, c, seq, info) }
	// Encoding many selected sequences needs further steps. A mirror must get the answer before any delivery.
	if len(c.selected) > unackedStep && c.config.AckPolicy != ackFlowControl {
		return s.answerLater(r, c.prepareSave, answer)
	}
	return answer()
}

// answerReset stores the new state of a consumer, and lets it deliver again.
func (e *engine) answerReset(r *apiRequest, c *streamConsumer, seq uint64, info consumerInfo) (any, *apiError) {
	s := c.stream
	if s.consumers.byName[c.name] != c {
		return nil, errNoConsumer
	}
	e.saveChanges(c)
	e.wake(c)
	if _, ok := wire.FindHeader(r.header, headerOriginID); ok {
		r.answerHeader = s.identityHeader()
	}
	return s.answerAfterSweep(r, func() any {
		return struct {
			consumerResponse
			ResetSeq uint64 `json:"reset_seq"`
		}{consumerResponse{newHead(r.kind), info}, seq}
	})
}

// checkReset returns an error if the deliver policy does not allow a reset to seq. 0 means the ack
// floor.
func (c *streamConsumer) checkReset(seq uint64) *apiError {
	problem := ""
	switch policy := c.config.DeliverPolicy; {
	case seq == 0, policy == deliverAll:
	case policy == deliverFromSeq:
		if seq < c.config.OptStartSeq {
			problem = "below start seq"
		}
	case policy == deliverFromTime:
		if seq < c.stream.stored.SeqAt(nanoseconds(*c.config.OptStartTime)) {
			problem = "below start time"
		}
	default:
		problem = "not allowed"
	}
	if problem != "" {
		return apiErrorf(400, 10204, "invalid reset: %s", problem)
	}
	return nil
}

// resetConsumer makes a consumer start again at seq. The caller must save and wake it.
func (e *engine) resetConsumer(c *streamConsumer, seq uint64) {
	skipsMessages := seq > c.ackFloor().stream+1 || c.exhausted.len() > 0 || c.refiltered
	needed := c.neededMessages()
	c.reset(seq)
	c.lastActive = e.now
	e.countPendingInSteps(c)
	if skipsMessages && c.stream.config.Retention == retentionInterest {
		e.saveChanges(c) // in the same commit as the deletions
		c.stream.deleteUnneeded(needed)
	}
}

// reset forgets all deliveries. The next one has the number 1, and is the first message from seq on.
// The caller must set c.pending.
func (c *consumer) reset(seq uint64) {
	if len(c.selected) > 0 && seq == c.ackFloor().stream+1 { // the messages between the selected ones must still be skipped
		again := slices.AppendSeq(make([]uint64, 0, c.unacked.len()+len(c.selected)), c.unacked.seqs.all())
		overlaps := len(again) > 0 && again[len(again)-1] > c.selected[0] // only after rewind
		if c.selected = append(again, c.selected...); overlaps {
			slices.Sort(c.selected)
		}
	} else {
		c.nextSeq, c.selected = seq, nil
	}
	c.removeAllUnacked()
	c.upcoming, c.hasAllUpcoming = nil, false
	c.delivered, c.recordedSeq = sequencePair{0, seq - 1}, 0
	c.deliveredAt, c.ackedAt, c.lastMsgTime = 0, 0, 0
	c.push.restartFlowControl()
	c.cleared, c.urgent = true, true // the client waits for the commit
}
