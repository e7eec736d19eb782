package outbox

import "time"

const (
	// A subscriber is stuck if its connection has taken no output for minStuckAfter to maxStuckAfter, see
	// maxPause. A slow connection takes output in steps, because its kernel opens the TCP window only
	// when there is space for many segments. A subscriber with longer pauses is so slow that the waits
	// would not save it.
	minStuckAfter = 50 * time.Millisecond
	maxStuckAfter = 250 * time.Millisecond
	// A subscriber is congested if more than congestedBytes are queued for it, or more than half of
	// MaxPending. So queued messages do not get too old. A client that keeps up never has such a long
	// queue.
	congestedBytes = 4 << 20
	// congestedLowMemory replaces congestedBytes while more than half of the memory budget
	// is in use. The messages of one full read from a publisher still fit, see MaxRead.
	congestedLowMemory = 128 << 10
)

// highWaterLocked returns the number of queued bytes above which the subscriber is
// congested. It is lower while more than half of the memory budget is in use.
func (q *Queue) highWaterLocked() int {
	if q.account.HalfFull() {
		return min(q.highWater, congestedLowMemory)
	}
	return q.highWater
}

// stuckLocked reports whether the connection has taken no output for too long.
func (q *Queue) stuckLocked() bool {
	now := time.Now()
	if q.lastProgress.IsZero() { // nothing was queued until now: measure from here
		q.lastProgress = now
	}
	return now.Sub(q.lastProgress) > maxPause(q.pending, q.limit, q.account.HalfFull())
}

// maxPause returns how long publishers wait for a connection that takes no output. The waits delay the other
// subscribers, too. So they last longest only if the subscriber may soon be closed: its queue is half full, or
// memory is low. If the queue grows fast, publishers can therefore wait again for a connection that counted as stuck.
func maxPause(pending, limit int, lowMemory bool) time.Duration {
	if lowMemory || pending >= limit/2 {
		return maxStuckAfter
	}
	return max(minStuckAfter, time.Duration(float64(maxStuckAfter)*float64(pending)/float64(limit/2)))
}

// DrainedOrClosed returns a channel that is closed when the client is no longer
// congested, or when its outbox is closed. A congested client stays congested until its
// queue is below half of highWaterLocked.
func (q *Queue) DrainedOrClosed() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.belowLocked(q.highWaterLocked() / 2)
}

// WrittenOrClosed returns a channel that is closed when all queued output is written, or when the
// outbox is closed. It is for clients without subscriptions, for which no publisher waits.
func (q *Queue) WrittenOrClosed() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.belowLocked(1)
}

// belowLocked returns a channel that is closed when less than lowWater bytes are queued. If another
// goroutine waits already, its value of lowWater applies.
func (q *Queue) belowLocked(lowWater int) <-chan struct{} {
	if q.phase == closed || q.pending < lowWater {
		return closedChannel
	}
	if q.drained == nil {
		q.drained, q.lowWater = make(chan struct{}), lowWater
	}
	return q.drained
}

var closedChannel = func() <-chan struct{} {
	c := make(chan struct{})
	close(c)
	return c
}()

// ProgressedSince reports whether output is queued, and the connection has taken some of it after a time.
func (q *Queue) ProgressedSince(t time.Time) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return q.pending > 0 && q.lastProgress.After(t)
}
