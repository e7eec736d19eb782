package stale

import (
	"sync/atomic"
	"time"
)

// RoundTrip measures the time from a PING to its PONG. If several PINGs are unanswered, it is the time from the first one.
type RoundTrip struct {
	pingTime atomic.Int64 // nanoseconds of Unix time; 0 if no PING is unanswered
	last     atomic.Int64 // nanoseconds; 0 is unknown
}

// PingSent begins a measurement, unless one is in progress.
func (r *RoundTrip) PingSent() { r.pingTime.CompareAndSwap(0, time.Now().UnixNano()) }

// PongReceived ends the measurement, if one is in progress.
func (r *RoundTrip) PongReceived() {
	if sent := r.pingTime.Swap(0); sent != 0 {
		r.last.Store(max(time.Now().UnixNano()-sent, 1))
	}
}

// Estimate sets the result of Last if no time was measured yet.
func (r *RoundTrip) Estimate(d time.Duration) { r.last.CompareAndSwap(0, int64(max(d, 1))) }

// Last returns the last measured time, or 0.
func (r *RoundTrip) Last() time.Duration { return time.Duration(r.last.Load()) }

// minUnanswered is how long a PING must be unanswered before monitoring shows it.
const minUnanswered = time.Second

// Unanswered returns for how long a PING has been unanswered, or 0 if that is less than minUnanswered.
func (r *RoundTrip) Unanswered(now time.Time) time.Duration {
	sent := r.pingTime.Load()
	if sent == 0 || now.UnixNano()-sent < int64(minUnanswered) {
		return 0
	}
	return time.Duration(now.UnixNano() - sent)
}
