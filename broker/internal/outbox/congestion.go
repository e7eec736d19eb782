package outbox

import "time"

const (
	// A subscriber is stuck if its connection has taken no output for stuckAfter. A slow connection takes output in steps,
	// because its kernel opens the TCP window only when there is space for many segments. A subscriber with longer pauses
	// is so slow that the waits would not save it.
	stuckAfter = 250 * time.Millisecond
	// congestedLowMemory replaces Queue.highWater while more than half of the memory budget
	// is in use. The messages of one full read from a publisher still fit, see MaxRead.
	congestedLowMemory = 128 << 10
	// Publishers continue when a congested queue has space for maxDrain bytes. With less, they would wait after each batch.
	maxDrain = 2 << 20
	// minHeadroom is space for 64 batches. Each publisher queues a whole batch before it waits. At nats-server, it waits
	// before each message.
	minHeadroom = 8 << 20
)

// highWaterOf returns the number of queued bytes above which a subscriber is congested. It is nats-server's value. The waits
// delay the other subscribers, too, so they begin only when this one may soon be closed.
// For a maxPending below 32 MiB, the value is lower. Otherwise a few publishers could exceed maxPending before they wait.
func highWaterOf(maxPending int) int {
	return max(maxPending/2, min(maxPending/4*3, maxPending-minHeadroom))
}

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
	return now.Sub(q.lastProgress) > stuckAfter
}

// DrainedOrClosed returns a channel that is closed when the client is no longer
// congested, or when its outbox is closed. A congested client stays congested until its
// queue is maxDrain below highWaterLocked, or below half of it.
func (q *Queue) DrainedOrClosed() <-chan struct{} {
	q.mu.Lock()
	defer q.mu.Unlock()
	highWater := q.highWaterLocked()
	return q.belowLocked(max(highWater/2, highWater-maxDrain))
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
