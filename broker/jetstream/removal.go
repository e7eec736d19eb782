package jetstream

import "vigil/broker/jetstream/internal/tasks"

// consumerWork is the work to subscribe, describe or close a consumer, apart from its pull requests.
const consumerWork = 20

// removeStream removes a stream with its messages and consumers. A task closes the consumers, because thousands of them
// need several steps.
func (e *engine) removeStream(s *stream) {
	s.stopSources()
	consumers := s.consumers.inOrder
	s.consumers = newConsumerIndex(e.meter)
	e.unsubscribe(s, nil)
	e.scheduler.Remove(&s.expiry)
	delete(e.streams, s.config.Name)
	s.releaseSpace()
	e.storeFor(&s.config).Remove(s.stored)
	s.queue.Then(tasks.Task{Step: func() bool {
		for budget := e.meter.Step(); len(consumers) > 0; consumers = consumers[1:] {
			if budget.Spent() {
				return false
			}
			c := consumers[0]
			c.Detach()
			c.close()
			c.adviseAction("DELETED", "delete")
			e.meter.Add(consumerWork)
		}
		e.adviseStream(s, "DELETED", "delete")
		return true
	}})
}
