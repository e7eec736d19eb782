package jetstream

import (
	"fmt"
	"math"
	"slices"
)

// recount counts the pending messages of many consumers after a restart or a restore. It reads the stream once for all of
// them. A count for each consumer would read it thousands of times.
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

// firstCount sets pending for the consumers of a stream that is not served yet. The stream must not change until prepare
// has returned true.
type firstCount struct {
	stream    *stream
	unvisited []*streamConsumer
	// slow has the consumers whose count must read many messages. perFilter has their number for each filter.
	slow      []*streamConsumer
	perFilter map[string]int
	// Each slow consumer is passed to countOne until that returns true, or it is added to shared.
	countOne func(*streamConsumer) (done bool)
	shared   *recount
}

func (s *stream) newFirstCount(countOne func(*streamConsumer) (done bool)) *firstCount {
	return &firstCount{stream: s, unvisited: slices.Clone(s.consumers.inOrder), perFilter: make(map[string]int), countOne: countOne,
		shared: &recount{stream: s, consumers: newConsumerIndex(s.engine.meter), next: math.MaxUint64, end: s.stored.NextSeq()}}
}

// prepare does a step for one consumer. It returns true if only the steps of p.shared are left.
func (p *firstCount) prepare() (done bool) {
	switch s, r := p.stream, p.shared; {
	case len(p.unvisited) > 0:
		c := p.unvisited[0]
		if s.stored.PrepareCount(c.nextSeq, c.filter, 0) {
			c.pending = s.countPending(&c.consumer)
		} else {
			p.slow = append(p.slow, c)
			p.perFilter[fmt.Sprint(c.filter)]++
		}
		if p.unvisited = p.unvisited[1:]; len(p.unvisited) == 0 {
			s.stored.AbandonExtents()
		}
	case len(p.slow) > 0:
		// The store remembers its counts for a few filters, so a count for each of their consumers costs little.
		if c := p.slow[0]; len(p.perFilter) > fewConsumers && p.perFilter[fmt.Sprint(c.filter)] <= fewConsumers {
			c.pending, c.recount, r.next = uint64(len(c.selected)), r, min(r.next, c.nextSeq)
			r.consumers.add(c)
		} else if !p.countOne(c) {
			return false
		}
		p.slow = p.slow[1:]
	default:
		return true
	}
	return false
}

// countSome does a step of the consumer's count. After the last one, it sets pending and returns true.
func (c *streamConsumer) countSome() (done bool) {
	if done = c.stream.stored.PrepareCount(c.nextSeq, c.filter, countStep); done {
		c.pending = c.stream.countPending(&c.consumer)
	}
	return done
}

// countRestored sets pending for the consumers of a stream that was just loaded from the store.
func (s *stream) countRestored() {
	p := s.newFirstCount(func(c *streamConsumer) bool {
		s.engine.countPendingInSteps(c)
		return true
	})
	for !p.prepare() {
	}
	r := p.shared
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
		if r.next, steps = next, steps-m.Work(); !found || m.Seq >= r.end {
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
