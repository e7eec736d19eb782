package jetstream

import "slices"

// This file finds the first message of a consumer, and counts the messages after it.

// countStep is the number of chunks that one call of [store.Stream.PrepareCount] may read. That is
// about 512 KiB, and takes about a millisecond.
const countStep = 16

// prepareStart counts a part of the messages that a new consumer will deliver. It returns true when
// the count is complete; until then, call it again. Only a consumer that begins in the middle of a
// stream needs this count.
func (s *stream) prepareStart(config *consumerConfig) bool {
	switch config.DeliverPolicy {
	case deliverFromSeq:
		return s.stored.PrepareCount(config.OptStartSeq, config.filter(), countStep)
	case deliverFromTime:
		return s.stored.PrepareCount(s.stored.SeqAt(nanoseconds(*config.OptStartTime)), config.filter(), countStep)
	}
	return true
}

// setStart sets the first message that a new consumer delivers, according to its deliver policy.
func (s *stream) setStart(c *consumer) {
	state := s.stored.State()
	policy := c.config.DeliverPolicy
	if policy == deliverLastPerSubject && s.config.MaxMsgsPerSubject == 1 {
		policy = deliverAll // every message is the last one of its subject
	}
	var start uint64
	switch policy {
	case deliverNew:
		start = state.Last + 1
	case deliverFromSeq:
		start = c.config.OptStartSeq
	case deliverFromTime:
		start = s.stored.SeqAt(nanoseconds(*c.config.OptStartTime))
	case deliverLast, deliverLastPerSubject:
		start = s.startAtLast(c, policy == deliverLastPerSubject)
	}
	start = max(start, state.First)
	c.nextSeq = start
	if len(c.selected) > 0 { // after the selected messages, only new ones are delivered
		c.nextSeq = state.Last + 1
	}
	c.delivered.stream = start - 1
	c.pending = s.countPending(c)
}

// startAtLast returns the first sequence for a consumer with the deliver policy last. perSubject is
// set for the policy last_per_subject. startAtLast then also adds the last message of each subject
// to c.selected.
func (s *stream) startAtLast(c *consumer, perSubject bool) (start uint64) {
	for _, info := range s.stored.Subjects(c.filter) {
		start = max(start, info.Last)
		if perSubject {
			c.selected = append(c.selected, info.Last)
		}
	}
	slices.Sort(c.selected)
	switch {
	case len(c.selected) > 0:
		return c.selected[0]
	case perSubject || len(c.filter) == 0: // at the end of the stream
		return s.stored.State().Last
	}
	return start
}

// countPending counts the messages that match a consumer's filter and were never delivered.
func (s *stream) countPending(c *consumer) uint64 {
	return uint64(len(c.selected)) + s.stored.Count(c.nextSeq, c.filter)
}

// countPendingInSteps sets c.pending. If it must read much of the stream, it counts in steps, with
// other work of the engine in between. c.pending is too low until the last step.
func (e *engine) countPendingInSteps(c *streamConsumer) {
	s := c.stream
	count := func() bool {
		if s.consumers.byName[c.name] != c { // the consumer was removed
			return true
		}
		if !s.stored.PrepareCount(c.nextSeq, c.filter, countStep) {
			return false
		}
		c.pending = s.countPending(&c.consumer)
		return true
	}
	if !count() {
		e.queueJob(job{stream: s, step: count})
	}
}
