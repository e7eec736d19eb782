package jetstream

import (
	"math"
	"slices"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/tasks"
)

// staleClients gives the work of clients whose connections were stale to other clients. Each stream visits its consumers
// in an operation. Clients that fail before it begins share this operation, because a partition can hit thousands.
type staleClients struct {
	*environment
	catalog *catalog
	timer   tasks.Timer
	// latest has the IDs of the clients that have failed since the timer has run.
	latest map[uint64]bool
	// unhandled has the earlier values of latest, for each stream whose operation has not begun.
	unhandled map[*stream][]map[uint64]bool
}

func (x *staleClients) start(env *environment, streams *catalog) {
	*x = staleClients{environment: env, catalog: streams, unhandled: make(map[*stream][]map[uint64]bool), timer: tasks.Timer{At: math.MaxInt64, Run: x.run}}
	x.scheduler.Add(&x.timer)
}

// add must be called after the connection of a client was closed because its machine is gone.
func (x *staleClients) add(client uint64) {
	if x.latest == nil {
		x.latest = make(map[uint64]bool)
	}
	x.latest[client] = true
	x.scheduler.SetBy(&x.timer, x.clock.Now)
}

// run passes the latest clients to the streams.
func (x *staleClients) run() (next int64) {
	for _, s := range x.catalog.streams {
		if len(s.consumers.inOrder) == 0 {
			continue
		}
		if x.unhandled[s] == nil {
			s.queue.Wait(tasks.Task{Stream: s, Fail: func(*api.Error) { delete(x.unhandled, s) }, Step: tasks.Once(func() {
				s.then(s.newTakeBack(x.unhandled[s]))
				delete(x.unhandled, s)
			})})
		}
		x.unhandled[s] = append(x.unhandled[s], x.latest)
	}
	x.latest = nil
	return math.MaxInt64
}

// newTakeBack returns the step of a task that gives the messages and pins of some clients to other clients, without
// waiting for ack_wait.
func (s *stream) newTakeBack(clients []map[uint64]bool) (step func() (done bool)) {
	consumers := s.consumers.inOrder
	isStale := func(client uint64) bool {
		return slices.ContainsFunc(clients, func(set map[uint64]bool) bool { return set[client] })
	}
	return func() bool {
		for budget := s.meter.Step(); len(consumers) > 0 && s.queue.MayContinue(budget); consumers = consumers[1:] {
			c := consumers[0]
			s.meter.Add(1)
			wake := c.TakeBack(isStale)
			if wake {
				c.wake()
			}
		}
		return len(consumers) == 0
	}
}
