package jetstream

import "math"

// staleClients gives the work of clients whose connections were stale to other clients. A round visits the consumers
// that have work, in steps. Clients that fail meanwhile share the next round, because a partition can hit thousands.
type staleClients struct {
	current, next map[uint64]bool   // the IDs of the clients
	consumers     []*streamConsumer // the current round has not visited these yet
	timer         timer
}

// clientDied must be called after the connection of a client was closed because it was stale.
func (e *engine) clientDied(client uint64) {
	if e.stale.next == nil {
		e.stale.next = make(map[uint64]bool)
	}
	e.stale.next[client] = true
	e.timers.setBy(&e.stale.timer, e.now)
}

// runStaleClients does a step of a round. It returns the time of its next call.
func (e *engine) runStaleClients() (next int64) {
	x := &e.stale
	if len(x.consumers) == 0 {
		x.current, x.next = x.next, nil
		for _, s := range e.streams {
			for _, c := range s.consumers.inOrder {
				if c.unacked.len() > 0 || x.current[c.pull.pin.client] {
					x.consumers = append(x.consumers, c)
				}
			}
		}
	}
	for steps := unackedStep; len(x.consumers) > 0; x.consumers = x.consumers[1:] {
		c := x.consumers[0]
		if !c.isServed() {
			continue
		}
		if steps <= 0 {
			return e.now
		}
		steps -= 1 + c.unacked.len()
		if c.clientsDied(e.newEnv(c.stream), x.current) {
			e.saveChanges(c)
			e.wake(c)
		}
	}
	if x.consumers, x.current = nil, nil; len(x.next) > 0 {
		return e.now
	}
	return math.MaxInt64
}

// clientsDied gives the work of clients with stale connections to other clients, without waiting for ack_wait. It
// returns false if they had none.
func (c *consumer) clientsDied(env *consumerEnv, clients map[uint64]bool) bool {
	wasPinned := clients[c.pull.pin.client]
	if wasPinned {
		c.unpin(env, c.pull.pin.group, unpinTimeout)
	}
	if len(c.backlog.passes) > 0 { // the clients of all rounds until then share one pass
		c.backlog.staleClients = append(c.backlog.staleClients, clients)
		return true
	}
	return c.redeliverUnackedOf(env, clients) || wasPinned
}

// redeliverUnackedOf delivers the unacked messages of some clients again. It returns false if they had none.
func (c *consumer) redeliverUnackedOf(env *consumerEnv, clients map[uint64]bool) bool {
	return c.redeliverIf(env, func(d *delivery) bool { return clients[d.client] && d.delayedUntil == 0 })
}
