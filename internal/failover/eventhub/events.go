package eventhub

import (
	"context"
	"errors"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover/eventfilter"
)

// maxQueuedEvents limits the events in one queue. It is enough for several minutes of failing attempts to connect.
const maxQueuedEvents = 256

// Hub passes every event to all its queues, in the same order. It never waits for a receiver.
type Hub struct {
	Keep int64 // maximum bytes of Event.AtRisk in each queue, in addition to those of the newest event
	// OnlyAcks is true while the program has sent no message of its own. Emit sets Event.OnlyAcks from it.
	OnlyAcks atomic.Bool
	// OnlyPublishes is true while the program can miss no message in a deaf window. Emit sets Event.OnlyPublishes from it.
	OnlyPublishes atomic.Bool

	mu sync.Mutex

	// Guarded by mu.
	queues []*Queue
	closed bool
	stats  eventStats
}

// Queue has the events for one receiver. If it is full, the oldest event is dropped: the newest one has the current
// state.
type Queue struct {
	ready chan struct{} // has a token if there is an event, or no more will come

	// Guarded by the hub's mu.
	events []connection.Event
	missed int  // events dropped since the last Take
	ended  bool // no more events will come
}

// Add returns a queue that gets every event from now on.
func (h *Hub) Add() *Queue {
	q := &Queue{ready: make(chan struct{}, 1)}
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		q.ended = true
		return q
	}
	h.queues = append(h.queues, q)
	return q
}

// Emit adds an event to all queues. It does nothing after an EventClosed.
func (h *Hub) Emit(e connection.Event) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.closed {
		return
	}
	h.closed = e.Kind == connection.EventClosed
	isAboutConnection := e.Kind == connection.EventLost || e.Kind == connection.EventResumed || e.Kind == connection.EventClosed
	hasCounts := e.Unconfirmed.Plus(e.TakenBack) != connection.Tally{}
	e.OnlyAcks = isAboutConnection && hasCounts && h.OnlyAcks.Load()
	e.OnlyPublishes = e.Kind == connection.EventResumed && h.OnlyPublishes.Load()
	h.stats.add(e)
	for _, q := range h.queues {
		if len(q.events) == maxQueuedEvents {
			q.events = slices.Delete(q.events, 0, 1)
			q.missed++
		}
		q.events = append(q.events, e)
		q.limitAtRisk(h.Keep)
		q.ended = h.closed
		select {
		case q.ready <- struct{}{}:
		default:
		}
	}
}

// limitAtRisk removes Event.AtRisk from the oldest events if the events in the queue together have more than keep bytes
// of such messages. The newest event keeps its messages.
func (q *Queue) limitAtRisk(keep int64) {
	newest := len(q.events) - 1
	if len(q.events[newest].AtRisk) == 0 {
		return
	}
	held := int64(0)
	for i := newest; i >= 0; i-- {
		if e := &q.events[i]; len(e.AtRisk) > 0 {
			held += min(e.Unconfirmed.Bytes, keep) // AtRisk has the newest unconfirmed messages, at most keep bytes
			if i < newest && held > keep {
				e.AtRisk = nil
			}
		}
	}
}

// Take removes and returns the oldest event. ok is false if the queue is empty. ended is then true if no more events
// will come.
func (h *Hub) Take(q *Queue) (e connection.Event, ok, ended bool) {
	h.mu.Lock()
	defer h.mu.Unlock()
	if len(q.events) == 0 {
		return connection.Event{}, false, q.ended
	}
	e = q.events[0]
	q.events = slices.Delete(q.events, 0, 1)
	e.Missed, q.missed = q.missed, 0
	return e, true, false
}

// Waits reports whether an event waits in q.
func (h *Hub) Waits(q *Queue) bool {
	h.mu.Lock()
	defer h.mu.Unlock()
	return len(q.events) > 0
}

// Each calls yield with the events of q, until ctx ends, after EventClosed, or until yield returns false.
func (h *Hub) Each(ctx context.Context, q *Queue, yield func(connection.Event) bool) {
	defer h.Remove(q)
	for {
		e, ok, ended := h.Take(q)
		switch {
		case ok:
			if !yield(e) {
				return
			}
			continue
		case ended:
			return
		}
		select {
		case <-q.ready:
		case <-ctx.Done():
			return
		}
	}
}

// Remove removes a queue.
func (h *Hub) Remove(q *Queue) {
	h.mu.Lock()
	defer h.mu.Unlock()
	q.ended = true
	h.queues = slices.DeleteFunc(h.queues, func(c *Queue) bool { return c == q })
}

// Stats returns statistics for a connection that has no counters of its own.
func (h *Hub) Stats() connection.Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stats.stats
}

// AwaitResumed must be called when a connection works again, and its EventResumed comes later. Report.Deaf has counted that
// outage already, and must not count it again for the window of the event.
func (h *Hub) AwaitResumed() {
	h.mu.Lock()
	defer h.mu.Unlock()
	h.stats.isResuming = true
}

// Complete adds the statistics from the events to a report. If an outage ends between the caller's reads of r.Stats and
// r.Status, Report.Deaf counts it twice.
func (h *Hub) Complete(r connection.Report, now time.Time) connection.Report {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := &h.stats
	deaf := r.Stats.Deaf
	if r.Status.State == connection.StateReconnecting {
		deaf += now.Sub(r.Status.LastHeard)
	}
	// That sum falls if an outage ends with a shorter window, or with none. So only its growth counts.
	n.deaf += max(0, deaf-n.lastSum)
	hasNewData := r.Status.State == connection.StateReconnecting && r.Status.LastHeard.After(r.Status.Since)
	if hasNewData || n.isResuming { // from the first byte on, the sum lacks the outage, until the event brings its window
		deaf = max(deaf, n.lastSum)
	}
	n.lastSum = deaf
	r.At, r.Deaf, r.Suspicions, r.AttemptErr, r.GaveUp = now, n.deaf, n.suspicions, n.reason.Err(now), n.gaveUp
	n.began = moment.First(n.began, now)
	r.Began, r.Gaps = n.began, n.gaps
	r.LostServers = maps.Clone(n.lostServers)
	if r.Losses = maps.Clone(n.losses); r.Losses == nil {
		r.Losses = zeroLosses()
	}
	return r
}

// eventStats has the statistics that follow from the events of a connection.
type eventStats struct {
	stats            connection.Stats // the fields that follow from events
	losses           map[connection.Cause]int64
	lostServers      map[connection.Cause]string
	suspicions, gaps int64
	began            time.Time
	deaf             time.Duration // the latest Report.Deaf
	lastSum          time.Duration // of the deaf windows and the present outage, at that report
	isResuming       bool          // from AwaitResumed until the next EventResumed
	reason           eventfilter.Reason
	gaveUp           error
}

// add counts an event.
func (n *eventStats) add(e connection.Event) {
	n.began = moment.First(n.began, e.At)
	n.reason.Add(e)
	switch e.Kind {
	case connection.EventConnected:
		n.stats.Connections++
	case connection.EventResumed:
		n.isResuming = false
		n.stats.Connections++
		n.stats.Reconnects++
		n.stats.TakenBack = n.stats.TakenBack.Plus(e.TakenBack)
		n.stats.Deaf += e.Deaf()
	case connection.EventSuspect:
		n.suspicions++
	case connection.EventLost:
		n.stats.Losses++
		n.stats.Unconfirmed = n.stats.Unconfirmed.Plus(e.Unconfirmed)
		if n.losses == nil {
			n.losses = zeroLosses()
			n.lostServers = make(map[connection.Cause]string)
		}
		n.losses[e.Loss.Cause]++
		n.lostServers[e.Loss.Cause] = e.Loss.Server
	case connection.EventCaughtUp, connection.EventLinesDiffer:
		if e.Dropped.Messages > 0 || e.Deaf() > 0 {
			n.gaps++
		}
	case connection.EventClosed:
		n.gaveUp = gaveUpError(e)
	}
}

// zeroLosses returns a map with 0 for each cause for which a connection can be lost.
func zeroLosses() map[connection.Cause]int64 {
	all := make(map[connection.Cause]int64)
	for c := connection.CauseUnknown; c.Key() != ""; c++ {
		// CauseRefused occurs only in attempts to connect, and CauseUser only when the program closes the client.
		if c != connection.CauseRefused && c != connection.CauseUser {
			all[c] = 0
		}
	}
	return all
}

// gaveUpError returns the error with which a client closed itself. It returns nil if the program closed it, with Close
// or by ending a context.
func gaveUpError(e connection.Event) error {
	_, isGaveUp := errors.AsType[*connection.GaveUpError](e.Err) // may also wrap the error of a context
	if !isGaveUp && (errors.Is(e.Err, context.Canceled) || errors.Is(e.Err, context.DeadlineExceeded)) {
		return nil
	}
	return e.Err
}
