package repeat

//vigil:pure

import (
	"time"

	"vigil/internal/moment"
)

const (
	// poolSize limits the burst of repeats that a service gets when it pauses.
	poolSize = 4
	// repeatsPerAnswer lets the repeats multiply after an outage, even if half of them are still lost.
	repeatsPerAnswer = 3
	// probeInterval is how often an empty pool allows a repeat, which finds out whether an outage is over.
	probeInterval = 500 * time.Millisecond
	// maxGapWaits limits the gap between two late answers of a short queue, in units of wait. The service also handles
	// earlier repeats, and their answers are not seen. In a longer queue, the gap can be as long as that queue.
	maxGapWaits = 8
)

// lateAnswers describes the latest answers on a connection that took longer than the wait of their calls. They show that
// a service has a queue. A repeat would only make that queue longer.
type lateAnswers struct {
	took  time.Duration // the longest time of an answer; it shrinks by the time that has passed since
	last  time.Time     // when the latest one arrived
	wait  time.Duration // of its call
	until time.Time     // the queue counts as empty if no other one arrives by then
}

// add records an answer to an attempt that has run for took. hasFollowers is true if a call has started meanwhile.
func (l *lateAnswers) add(now time.Time, took, wait time.Duration, hasFollowers bool) {
	if took <= wait { // the queue is empty, or this answer is from another service
		l.until = moment.Min(l.until, l.last.Add(2*l.wait))
		return
	}
	l.took = max(took, l.took-now.Sub(l.last))
	l.last = now
	l.wait = wait
	gap := maxGapWaits * wait
	if hasFollowers {
		gap = max(gap, took)
	}
	l.until = now.Add(gap)
}

// holdUntil returns the time until which an attempt may still be in the queue. The factor allows for a service whose
// members have queues of different lengths.
func (l lateAnswers) holdUntil(started time.Time) time.Time {
	return moment.Min(l.until, started.Add(2*l.took))
}
