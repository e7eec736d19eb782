package liveness

import (
	"context"
	"errors"
	"maps"
	"time"

	"vigil/connection"
	"vigil/internal/moment"
)

// eventStats has the statistics that follow from the events of a connection.
type eventStats struct {
	stats            connection.Stats // the fields that follow from events
	losses           map[connection.Cause]int64
	lostServers      map[connection.Cause]string
	suspicions, gaps int64
	began            time.Time
	deaf             time.Duration // the highest Report.Deaf so far
	attemptErr       error         // error of the last attempt to connect
	gaveUp           error
}

// add counts an event.
func (n *eventStats) add(e connection.Event) {
	n.began = moment.First(n.began, e.At)
	switch e.Kind {
	case connection.EventRetrying:
		n.attemptErr = e.Err
	case connection.EventConnected:
		n.attemptErr = nil
		n.stats.Connections++
	case connection.EventResumed:
		n.attemptErr = nil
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

// Stats returns statistics for a connection that has no counters of its own.
func (h *Hub) Stats() connection.Stats {
	h.mu.Lock()
	defer h.mu.Unlock()
	return h.stats.stats
}

// Complete adds the statistics from the events to a report. The caller must read r.Stats before r.Status. Otherwise a
// deaf window, the time in which messages may have been missed, would be counted twice if it ends in between.
func (h *Hub) Complete(r connection.Report, now time.Time) connection.Report {
	h.mu.Lock()
	defer h.mu.Unlock()
	n := &h.stats
	deaf := r.Stats.Deaf
	if r.Status.State == connection.StateReconnecting {
		deaf += now.Sub(r.Status.LastHeard)
	}
	n.deaf = max(n.deaf, deaf) // never decreases, although EventResumed may report a slightly shorter window
	r.At, r.Deaf, r.Suspicions, r.AttemptErr, r.GaveUp = now, n.deaf, n.suspicions, n.attemptErr, n.gaveUp
	n.began = moment.First(n.began, now)
	r.Began, r.Gaps = n.began, n.gaps
	r.LostServers = maps.Clone(n.lostServers)
	if r.Losses = maps.Clone(n.losses); r.Losses == nil {
		r.Losses = zeroLosses()
	}
	return r
}
