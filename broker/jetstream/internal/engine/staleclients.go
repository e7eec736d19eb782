package engine

import (
	"math"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/tasks"
)

// staleClients gives the work of clients whose connections were stale to other clients. Each stream visits its consumers
// in an operation. Clients that fail before it begins share this operation, because a partition can hit thousands.
type staleClients struct {
	*environment
	catalog *catalog
	timer   tasks.Timer
	// latest has the clients that have failed since the timer has run.
	latest Failures
	// unhandled has the earlier values of latest, for each stream whose operation has not begun.
	unhandled map[*stream][]Failures
}

// Failure is the state of a client that does not answer.
type Failure uint8

const (
	Unreachable Failure = iota + 1 // it is still connected, and must be closed if it holds work
	Silent                         // it is closed, but may still work on its messages
	Dead                           // it is closed, so other clients get its work
)

// Failures has the worst failure of some clients, by their IDs.
type Failures map[uint64]Failure

func (f *Failures) Add(client uint64, how Failure) {
	if *f == nil {
		*f = make(Failures)
	}
	(*f)[client] = max((*f)[client], how)
}

func (x *staleClients) start(env *environment, streams *catalog) {
	*x = staleClients{environment: env, catalog: streams, unhandled: make(map[*stream][]Failures), timer: tasks.Timer{At: math.MaxInt64, Run: x.run}}
	x.scheduler.Add(&x.timer)
}

// add must be called for each call of a [service.DeathWatcher] or [service.SilenceWatcher].
func (x *staleClients) add(client uint64, how Failure) {
	x.latest.Add(client, how)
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
// waiting for ack_wait. It only dismisses an unreachable client that has any. Another task follows when that client is dead.
// The task also makes the consumers wait for those of their readers that are closed.
func (s *stream) newTakeBack(clients []Failures) (step func() (done bool)) {
	consumers := s.consumers.inOrder
	worstOf := func(client uint64) (worst Failure) {
		for _, set := range clients {
			worst = max(worst, set[client])
		}
		return worst
	}
	isClosed := func(client uint64) bool { return worstOf(client) >= Silent }
	checkHolder := func(client uint64) (isDead bool) {
		worst := worstOf(client)
		if worst == Unreachable {
			s.dismiss(client)
		}
		return worst == Dead
	}
	return func() bool {
		for budget := s.meter.Step(); len(consumers) > 0 && s.queue.MayContinue(budget); consumers = consumers[1:] {
			c := consumers[0]
			s.meter.Add(1)
			c.AwaitReader(isClosed)
			wake := c.TakeBack(checkHolder)
			if wake {
				c.wake()
			}
		}
		return len(consumers) == 0
	}
}
