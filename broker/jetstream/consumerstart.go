package jetstream

import "vigil/broker/internal/store"

// This file finds the first message of a consumer, and counts the messages after it.

// countStep is the number of chunks that one call of [store.Stream.PrepareCount] may read. That is
// about 512 KiB, and takes about a millisecond.
const countStep = 16

// consumerStart prepares the start of a new consumer, in steps.
type consumerStart struct {
	stream *stream
	config *consumerConfig
	// lasts has the messages that are delivered first with the policy last_per_subject, or is nil.
	lasts *store.LastMessages
	// encodedLasts is lasts.Seqs, encoded for the store. It is empty if the consumer is only in memory.
	encodedLasts encodedSelection
}

// newStart returns a consumerStart. The caller must call step until it returns true.
func (s *stream) newStart(config *consumerConfig) *consumerStart {
	p := &consumerStart{stream: s, config: config}
	if config.DeliverPolicy == deliverLastPerSubject && s.config.MaxMsgsPerSubject != 1 { // with 1, every message is a last one
		p.lasts = s.stored.LastMessages(config.filter())
	}
	return p
}

// step reports whether apply needs little time now. apply must then follow before the stream changes.
func (p *consumerStart) step() bool {
	stored, f := p.stream.stored, p.config.filter()
	switch {
	case p.lasts != nil && !p.lasts.Step(searchStep/2):
		return false
	case p.lasts != nil && p.stream.storesConsumer(p.config) && !p.encodedLasts.step(p.lasts.Seqs):
		return false
	case p.config.DeliverPolicy == deliverLast && len(f) > 0 && !stored.PrepareLast(f, searchStep):
		return false
	}
	if _, next := p.position(); !stored.PrepareCount(next, f, countStep) {
		return false
	}
	if p.lasts != nil {
		p.lasts.Close()
	}
	return true
}

// position returns the sequence at which the consumer starts, according to its deliver policy, and its
// nextSeq.
func (p *consumerStart) position() (first, next uint64) {
	stored, config := p.stream.stored, p.config
	state := stored.State()
	switch policy := config.DeliverPolicy; {
	case p.lasts != nil && len(p.lasts.Seqs) > 0: // after these messages, only new ones are delivered
		return max(p.lasts.Seqs[0], state.First), max(p.lasts.End, state.First)
	case p.lasts != nil:
		first = p.lasts.End - 1
	case policy == deliverNew:
		first = state.Last + 1
	case policy == deliverFromSeq:
		first = config.OptStartSeq
	case policy == deliverFromTime:
		first = stored.SeqAt(nanoseconds(*config.OptStartTime))
	case policy == deliverLast && len(config.filter()) == 0:
		first = state.Last
	case policy == deliverLast:
		first = stored.LastSeq(config.filter())
	}
	first = max(first, state.First)
	return first, first
}

// apply sets the position of the new consumer.
func (p *consumerStart) apply(c *consumer) {
	first, next := p.position()
	c.delivered.stream, c.nextSeq = first-1, next
	c.pending = p.stream.countPending(c)
	if p.lasts != nil {
		c.selected, c.encodedSelected = p.lasts.Seqs, p.encodedLasts
		c.pending += uint64(len(c.selected) - p.lasts.Removed)
	}
}

// countPending counts the messages that match a consumer's filter and were never delivered.
func (s *stream) countPending(c *consumer) uint64 {
	return uint64(len(c.selected)) + s.stored.Count(c.nextSeq, c.filter)
}

// countPendingInSteps sets c.pending. If it must read much of the stream, it counts in steps, with
// other work of the engine in between. c.pending is not exact until the last step.
func (e *engine) countPendingInSteps(c *streamConsumer) {
	s := c.stream
	c.recount = nil
	count := func() bool { return s.consumers.byName[c.name] != c || c.countSome() } // the consumer can be removed meanwhile
	if !count() {
		e.queueJob(job{stream: s, step: count})
	}
}
