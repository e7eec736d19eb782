package jetstream

//vigil:pure

import (
	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
)

// This file finds the first message of a consumer.

// consumerStart prepares the start of a new consumer, in steps.
type consumerStart struct {
	stream *stream
	config *api.ConsumerConfig
	// lasts has the messages that are delivered first with the policy last_per_subject, or is nil.
	lasts *store.LastMessages
	// encodedLasts is lasts.Seqs, encoded for the store. It is empty if the consumer is only in memory.
	encodedLasts encodedSelection
}

// newStart returns a consumerStart. The caller must call step until it returns true.
func (s *stream) newStart(config *api.ConsumerConfig) *consumerStart {
	p := &consumerStart{stream: s, config: config}
	if config.DeliverPolicy == api.DeliverLastPerSubject && s.config.MaxMsgsPerSubject != 1 { // with 1, every message is a last one
		p.lasts = s.stored.LastMessages(config.Filter())
	}
	return p
}

// step reports whether apply needs little time now.
func (p *consumerStart) step() (done bool) {
	s, f := p.stream, p.config.Filter()
	switch budget := s.meter.Step(); {
	case p.lasts != nil:
		return p.lasts.Step(budget) && (!s.storesConsumer(p.config) || p.encodedLasts.step(p.lasts.Seqs, s.meter))
	case p.config.DeliverPolicy == api.DeliverLast && len(f) > 0:
		return s.stored.PrepareLast(f, budget)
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
		return p.lasts.Seqs[0], state.Last + 1
	case p.lasts != nil:
		first = state.Last
	case policy == api.DeliverNew:
		first = state.Last + 1
	case policy == api.DeliverFromSeq:
		first = config.OptStartSeq
	case policy == api.DeliverFromTime:
		first = stored.SeqAt(clock.Nanoseconds(*config.OptStartTime))
	case policy == api.DeliverLast && len(config.Filter()) == 0:
		first = state.Last
	case policy == api.DeliverLast:
		first = stored.LastSeq(config.Filter())
	}
	first = max(first, state.First)
	return first, first
}

// apply sets the position of the new consumer. The caller must set c.pending.
func (p *consumerStart) apply(c *consumer) {
	first, next := p.position()
	c.delivered.stream, c.nextSeq = first-1, next
	if p.lasts != nil {
		c.selected, c.encodedSelected = p.lasts.Seqs, p.encodedLasts
	}
}
