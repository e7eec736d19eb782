package jetstream

// removal has the consumers of a removed stream that still have subscriptions and pull requests. Thousands of them
// need several steps.
type removal struct {
	stream    *stream
	consumers []*streamConsumer
	done      func() // can be nil
}

// consumerWork is the work to subscribe, describe or close a consumer, apart from its pull requests.
const consumerWork = 20

// removeStream removes a stream with its messages and consumers. It calls done, unless that is nil, after the last
// consumer is closed.
func (e *engine) removeStream(s *stream, done func()) {
	name := s.config.Name
	s.stopSources()
	s.config.Retention, s.sweep = retentionLimits, sweep{} // closing the consumers then deletes no messages
	x := &removal{stream: s, consumers: s.consumers.inOrder, done: done}
	s.consumers, s.removed = newConsumerIndex(e.meter), true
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
	for budget := e.newStep(); len(x.consumers) > 0; x.consumers = x.consumers[1:] {
		if budget.Spent() {
			return false
		}
		c := x.consumers[0]
		c.stored = nil // the store has removed it with the stream
		e.closeConsumer(c, consumerDeleted)
		e.adviseConsumer(c, "DELETED", "delete")
		e.meter.Add(consumerWork)
	}
	delete(e.removals, name)
	e.adviseStream(x.stream, "DELETED", "delete")
	if x.done != nil {
		x.done()
	}
	return true
}
