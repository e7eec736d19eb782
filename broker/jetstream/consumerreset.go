package jetstream

//vigil:pure

import (
	"cmp"
	"slices"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/wire"
)

// consumerReset makes a consumer start again: at a sequence, or after its ack floor.
func (e *engine) consumerReset(r *api.Request) (any, *api.Error) {
	c, err := e.consumer(r)
	if err != nil {
		return nil, err // nats-server does not answer
	}
	var request struct {
		Seq uint64 `json:"seq"`
	}
	if err := r.Parse(&request); err != nil {
		return nil, err
	}
	if err := c.checkReset(request.Seq); err != nil {
		return nil, err
	}
	seq := cmp.Or(request.Seq, c.ackFloor().stream+1)
	c.resetTo(seq)
	if _, ok := wire.FindHeader(r.Header, headerOriginID); ok {
		r.AnswerHeader = c.stream.identityHeader()
	}
	return c.stream.answerLast(r, func() any {
		return struct {
			api.ConsumerResponse
			ResetSeq uint64 `json:"reset_seq"`
		}{api.ConsumerResponse{Head: api.NewHead(r.Kind), ConsumerInfo: c.info()}, seq}
	})
}

// checkReset returns an error if the deliver policy does not allow a reset to seq. 0 means the ack
// floor.
func (c *streamConsumer) checkReset(seq uint64) *api.Error {
	problem := ""
	switch policy := c.config.DeliverPolicy; {
	case seq == 0, policy == api.DeliverAll:
	case policy == api.DeliverFromSeq:
		if seq < c.config.OptStartSeq {
			problem = "below start seq"
		}
	case policy == api.DeliverFromTime:
		if seq < c.stream.stored.SeqAt(clock.Nanoseconds(*c.config.OptStartTime)) {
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

// resetTo adds tasks that make the consumer start again at seq. The first ones only encode the new state, so a crash
// leaves the old one or the new one.
func (c *streamConsumer) resetTo(seq uint64) {
	s, e, selected := c.stream, c.stream.engine, c.selectedAfterReset(seq)
	var encoded encodedSelection
	s.then(func() bool { return c.stored == nil || encoded.step(selected, e.meter) })
	s.then(tasks.Once(func() {
		skipsMessages := seq > c.ackFloor().stream+1 || c.exhausted.Len() > 0 || c.refiltered
		needed := c.neededMessages()
		c.reset(seq, selected)
		c.lastActive, c.encodedSelected = e.clock.Now, encoded
		e.saveChanges(c)
		e.wake(c)
		c.count()
		if skipsMessages {
			s.deleteUnneeded(needed)
		}
	}))
}

// selectedAfterReset returns the value of selected after a reset to seq. With a reset to the ack floor, the messages
// between the selected ones must still be skipped.
func (c *consumer) selectedAfterReset(seq uint64) []uint64 {
	if len(c.selected) == 0 || seq != c.ackFloor().stream+1 {
		return nil
	}
	again := slices.AppendSeq(make([]uint64, 0, c.unacked.len()+len(c.selected)), c.unacked.seqs.All())
	overlaps := len(again) > 0 && again[len(again)-1] > c.selected[0] // only after rewind
	if again = append(again, c.selected...); overlaps {
		slices.Sort(again)
	}
	return again
}

// reset forgets all deliveries. The next one has the number 1, and is the first message from seq on. selected is the result
// of selectedAfterReset. The caller must set c.pending.
func (c *consumer) reset(seq uint64, selected []uint64) {
	if c.selected = selected; selected == nil {
		c.nextSeq = seq
	}
	c.removeAllUnacked()
	c.upcoming, c.hasAllUpcoming = nil, false
	c.delivered = sequencePair{0, seq - 1}
	c.deliveredAt, c.ackedAt, c.lastMsgTime = 0, 0, 0
	c.push.restartFlowControl()
	c.cleared, c.urgent = true, true // the client waits for the commit
}
