package jetstream

//vigil:pure

import (
	"math"

	"vigil/internal/minheap"
)

// timer is a function that the engine calls at a set time. See engine.runTimers.
type timer struct {
	at    int64               // when run must be called, on the monotonic clock
	index int                 // position in the heap, or -1 if the timer is stopped
	run   func() (next int64) // returns the time of its next call
	// owner is the name of the stream that run reads or changes, or "". Each call is an operation in its queue.
	owner string
	// queued is set while the timer is due, and waits in that queue.
	queued bool
}

// timers has the timers that are not stopped.
type timers struct{ heap minheap.Heap[*timer] }

func newTimers() timers {
	return timers{minheap.Heap[*timer]{
		Before: func(a, b *timer) bool { return a.at < b.at },
		Moved:  func(t *timer, index int) { t.index = index },
	}}
}

// add starts a new timer. x.at must be set.
func (t *timers) add(x *timer) {
	x.index = -1
	t.set(x, x.at)
}

// set changes the time of a timer. math.MaxInt64 stops it.
func (t *timers) set(x *timer, at int64) {
	x.at = at
	switch {
	case at == math.MaxInt64:
		t.stop(x)
	case x.index < 0:
		t.heap.Push(x)
	default:
		t.heap.Fix(x.index)
	}
}

// setBy makes a timer run at a time or earlier. An overdue timer keeps its place before those that are due later.
func (t *timers) setBy(x *timer, at int64) {
	if at < x.at || x.index < 0 {
		t.set(x, at)
	}
}

// remove stops a timer, also if it waits in a queue.
func (t *timers) remove(x *timer) {
	x.queued = false
	t.stop(x)
}

func (t *timers) stop(x *timer) {
	if x.index >= 0 {
		t.heap.Remove(x.index)
	}
}

// next returns the time of the earliest timer, or math.MaxInt64 without a timer.
func (t *timers) next() int64 {
	if t.heap.Len() == 0 {
		return math.MaxInt64
	}
	return t.heap.At(0).at
}
