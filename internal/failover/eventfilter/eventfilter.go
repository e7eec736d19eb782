// Package eventfilter selects the events of a connection that people want to read. While attempts to connect fail for
// the same reason, it selects one a minute.
package eventfilter

//vigil:pure

import (
	"errors"
	"time"

	"vigil/connection"
)

// reportEvery is how often an event is selected while attempts fail for the same reason.
const reportEvery = time.Minute

// Filter selects the events of one connection. The zero value is ready to use.
type Filter struct {
	reportedAt time.Time         // time of the last reported event
	reasons    map[string]string // by server, the reported reason of its failed attempts
}

// Selects reports whether people want to read an event.
func (f *Filter) Selects(e connection.Event) bool {
	if e.Kind != connection.EventRetrying {
		f.reportedAt = e.At
		if e.Kind == connection.EventConnected || e.Kind == connection.EventResumed {
			f.reasons = nil
		}
		return true
	}
	reason, changed := reasonOf(e.Err), false
	if reason != "" && f.reasons[e.Server] != reason {
		if f.reasons == nil {
			f.reasons = make(map[string]string)
		}
		f.reasons[e.Server], changed = reason, true
	}
	isFirst := e.Attempt == 1 // it has no reason yet, but the reader of "attempt 2" would look for it
	if !isFirst && !changed && e.At.Sub(f.reportedAt) < reportEvery {
		return false
	}
	f.reportedAt = e.At
	return true
}

// reasonOf returns the reason of a failed attempt, without times and ports, which differ in every attempt.
func reasonOf(err error) string {
	if loss, ok := errors.AsType[*connection.Loss](err); ok {
		return loss.Cause.String()
	}
	if err == nil {
		return ""
	}
	return "other"
}
