package jetstream

import (
	"maps"
	"slices"
)

// removal has the consumers of a removed stream that still have subscriptions and pull requests. Thousands of them
// need several steps.
type removal struct {
	stream    *stream
	consumers []*streamConsumer
	done      func() // can be nil
}

// consumersPerStep is the number of consumers that one step removes, or describes for a report.
const consumersPerStep = 200

// removeStream removes a stream with its messages and consumers. It calls done, unless that is nil, after the last
// consumer is closed.
func (e *engine) removeStream(s *stream, done func()) {
	name := s.config.Name
	s.stopSources()
	s.config.Retention, s.sweep = retentionLimits, sweep{} // closing the consumers then deletes no messages
	x := &removal{stream: s, done: done}
	if len(s.consumers.byName) <= consumersPerStep {
		x.consumers = sorted(s.consumers.byName)
	} else {
		x.consumers = slices.Collect(maps.Values(s.consumers.byName))
	}
	for _, c := range x.consumers {
		e.timers.remove(&c.timer)
		c.stored = nil // the store removes it with the stream
	}
	s.consumers = newConsumerIndex()
	e.unsubscribe(s, nil)
	e.timers.remove(&s.expiry)
	delete(e.streams, name)
	s.releaseSpace()
	e.storeFor(&s.config).Remove(s.stored)
	if e.removals[name] = x; !e.advanceRemoval(name) {
		e.queueJob(job{step: func() bool { return e.removals[name] != x || e.advanceRemoval(name) }})
	}
}

// advanceRemoval closes the next consumers of a removed stream. It reports whether all are closed.
func (e *engine) advanceRemoval(name string) (done bool) {
	x := e.removals[name]
	n := min(len(x.consumers), consumersPerStep)
	for _, c := range x.consumers[:n] {
		e.closeConsumer(c, consumerDeleted)
		e.adviseConsumer(c, "DELETED", "delete")
	}
	if x.consumers = x.consumers[n:]; len(x.consumers) > 0 {
		return false
	}
	delete(e.removals, name)
	e.adviseStream(x.stream, "DELETED", "delete")
	if x.done != nil {
		x.done()
	}
	return true
}
