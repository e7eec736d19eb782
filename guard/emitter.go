package guard

import (
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// emitter passes events to Config.Logger and Config.OnEvent, without waiting for them.
type emitter struct {
	// Fixed after construction.
	onEvent func(connection.Event) // may be nil
	log     *liveness.Log
	queue   *liveness.Queue // events of hub that are not delivered yet
	closed  chan struct{}   // closed when EventClosed is delivered

	hub          liveness.Hub // gets all events, and counts them for Stats
	isDelivering atomic.Bool  // a goroutine runs deliver
}

func newEmitter(onEvent func(connection.Event), log *liveness.Log) *emitter {
	em := &emitter{onEvent: onEvent, log: log, closed: make(chan struct{})}
	em.queue = em.hub.Add()
	return em
}

func (em *emitter) emit(e connection.Event) {
	em.hub.Emit(e)
	em.startDelivery()
}

func (em *emitter) startDelivery() {
	wasDelivering := em.isDelivering.Swap(true)
	if !wasDelivering {
		// Owned by the emitter. Ends when no event is queued.
		go em.deliver()
	}
}

func (em *emitter) deliver() {
	for {
		e, ok, _ := em.hub.Take(em.queue)
		if !ok {
			break
		}
		em.log.Write(e)
		if em.onEvent != nil {
			em.onEvent(e)
		}
		if e.Kind == connection.EventClosed {
			close(em.closed)
		}
	}
	em.isDelivering.Store(false)
	if em.hub.Waits(em.queue) { // an event was queued after the last Take
		em.startDelivery()
	}
}

// maxEventWait limits awaitClosed. OnEvent may be slow, or may itself have called Close.
const maxEventWait = 100 * time.Millisecond

// awaitClosed waits until EventClosed is delivered.
func (em *emitter) awaitClosed() {
	select {
	case <-em.closed:
	case <-time.After(maxEventWait):
	}
}
