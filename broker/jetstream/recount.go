package jetstream

import (
	"fmt"
	"math"
)

// recount counts the pending messages of many consumers after a restart. It reads the stream once for all of them. A
// count for each consumer would read it thousands of times.
type recount struct {
	stream    *stream
	consumers consumerIndex
	// The messages from next to before end are not in the pending of these consumers yet.
	next, end uint64
}

// lacks reports whether a message is still to be counted. r can be nil.
func (r *recount) lacks(seq uint64) bool { return r != nil && r.next <= seq && seq < r.end }

// isRunning reports whether the count needs further steps. r can be nil.
func (r *recount) isRunning() bool { return r != nil && r.next < r.end }

// countRestored sets pending for the consumers of a stream that was just restored.
func (s *stream) countRestored() {
	byFilter := make(map[string][]*streamConsumer) // the consumers whose count must read many messages
	for _, c := range s.consumers.byName {
		if s.stored.PrepareCount(c.nextSeq, c.filter, 0) {
			c.pending = s.countPending(&c.consumer)
		} else {
			key := fmt.Sprint(c.filter)
			byFilter[key] = append(byFilter[key], c)
		}
	}
	s.stored.AbandonExtents()
	r := &recount{stream: s, consumers: newConsumerIndex(s.engine.meter), next: math.MaxUint64, end: s.stored.NextSeq()}
	for _, list := range byFilter {
		for _, c := range list {
			// The store remembers its counts for a few filters, so these consumers cost little.
			if len(byFilter) <= fewConsumers || len(list) > fewConsumers {
				s.engine.countPendingInSteps(c)
				continue
			}
			c.pending, c.recount, r.next = uint64(len(c.selected)), r, min(r.next, c.nextSeq)
			r.consumers.add(c)
		}
	}
	for range stepsAtStart {
		if r.step() {
			return
		}
	}
	s.engine.queueJob(job{stream: s, step: r.step})
}

// stepsAtStart is the number of steps before the stream is served. Until the last step, num_pending is too low.
const stepsAtStart = 32

// step counts the next messages. It reports whether all are counted.
func (r *recount) step() (done bool) {
	for steps := searchStep; r.isRunning(); {
		if steps <= 0 {
			return false
		}
		m, found, next := r.stream.stored.Next(r.next, nil, searchStep)
		if r.next, steps = next, steps-m.Steps(); !found || m.Seq >= r.end {
			continue
		}
		for c := range r.consumers.candidates(m.Subject) {
			if steps--; c.recount == r && m.Seq >= c.nextSeq && c.filter.Matches(m.Subject) {
				c.pending++
			}
		}
	}
	r.consumers = consumerIndex{} // each consumer still refers to r
	return true
}
