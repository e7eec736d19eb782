package load

import (
	"math"
	"sync"
	"sync/atomic"
)

// window delays publishers while the broker has too many undelivered messages, so that no broker has to drop messages.
// At most limit messages are published and not yet delivered. The limit is the same for all contenders.
//
// progress is the number of published messages that are delivered. Publishers that must wait set need to the progress
// that they need, and the subscriber that reaches it wakes them.
type window struct {
	// Fixed after construction.
	limit int64
	// shared is true for a queue group, whose members share the messages. Otherwise each subscriber receives all of them,
	// and the slowest one determines the progress.
	shared bool
	// delivered has the number of deliveries to each subscriber.
	delivered []counter

	// need is the progress for which publishers wait, or math.MaxInt64 if none waits.
	need atomic.Int64

	mu    sync.Mutex
	moved sync.Cond // signalled when progress reaches need, or stopped is set
	// sent is the number of published messages; guarded by mu.
	sent int64
	// waiting is the number of waiting publishers; guarded by mu.
	waiting int
	// stopped makes the publishers end; guarded by mu.
	stopped bool
}

// counter is a number with a cache line of its own, so that subscribers on different CPUs do not slow each other down.
type counter struct {
	atomic.Int64
	_ [56]byte
}

func newWindow(subscribers int, shared bool, limit int64) *window {
	w := &window{limit: limit, shared: shared, delivered: make([]counter, subscribers)}
	w.moved.L = &w.mu
	w.need.Store(math.MaxInt64)
	return w
}

// progress returns how many of the published messages are delivered to all subscribers that must receive them.
func (w *window) progress() int64 {
	if w.shared {
		return w.total()
	}
	least := int64(math.MaxInt64)
	for i := range w.delivered {
		least = min(least, w.delivered[i].Load())
	}
	return least
}

// total returns the number of deliveries to all subscribers together.
func (w *window) total() int64 {
	var sum int64
	for i := range w.delivered {
		sum += w.delivered[i].Load()
	}
	return sum
}

// acquire waits until n more messages may be published. It returns false if the publisher must end.
func (w *window) acquire(n int64) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	for !w.stopped {
		// need must be set before progress is read. A subscriber does the opposite: it counts first, and then reads need.
		// So either this goroutine sees the new progress, or the subscriber sees the new need.
		w.need.Store(w.sent + n - w.limit)
		if w.progress() >= w.sent+n-w.limit {
			w.need.Store(math.MaxInt64)
			w.sent += n
			if w.waiting > 0 {
				w.moved.Broadcast() // the others must set need again
			}
			return true
		}
		w.waiting++
		w.moved.Wait()
		w.waiting--
	}
	return false
}

// deliver counts n deliveries to a subscriber, and wakes the publishers if progress has reached need.
func (w *window) deliver(subscriber int, n int64) {
	after := w.delivered[subscriber].Add(n)
	need := w.need.Load()
	// Without a queue group, these deliveries matter only if this subscriber has reached need with them.
	justReached := after-n < need && need <= after
	if !w.shared && !justReached {
		return
	}
	if w.progress() >= need {
		w.mu.Lock()
		w.moved.Broadcast()
		w.mu.Unlock()
	}
}

// stop ends the publishing.
func (w *window) stop() {
	w.mu.Lock()
	w.stopped = true
	w.moved.Broadcast()
	w.mu.Unlock()
}

// drain waits until all published messages are delivered, or giveUp returns true. It calls giveUp at the beginning and
// after each wake-up, for example by stop.
func (w *window) drain(giveUp func() bool) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for {
		w.need.Store(w.sent)
		if w.progress() >= w.sent || giveUp() {
			w.need.Store(math.MaxInt64)
			return
		}
		w.moved.Wait()
	}
}

// published returns the number of published messages.
func (w *window) published() int64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sent
}
