package jetstream

//vigil:pure

import (
	"container/heap"
	"math"
	"time"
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

// after returns now+d, or math.MaxInt64 if that is too large. Some clients send the longest
// duration for "never".
func after(now int64, d time.Duration) int64 {
	if int64(d) > math.MaxInt64-now {
		return math.MaxInt64
	}
	return now + int64(d)
}

// nanoseconds returns t in nanoseconds since 1970. For a time that int64 cannot represent, it
// returns the nearest possible value.
func nanoseconds(t time.Time) int64 {
	switch {
	case t.Before(time.Unix(0, 0)):
		return 0
	case t.After(time.Unix(0, math.MaxInt64)):
		return math.MaxInt64
	}
	return t.UnixNano()
}

// timers is a heap of timers. The earliest timer is at index 0.
type timers []*timer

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
		heap.Push(t, x)
	default:
		heap.Fix(t, x.index)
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
		heap.Remove(t, x.index)
	}
}

// next returns the time of the earliest timer, or math.MaxInt64 without a timer.
func (t timers) next() int64 {
	if len(t) == 0 {
		return math.MaxInt64
	}
	return t[0].at
}

func (t timers) Len() int           { return len(t) }
func (t timers) Less(i, j int) bool { return t[i].at < t[j].at }
func (t timers) Swap(i, j int) {
	t[i], t[j] = t[j], t[i]
	t[i].index, t[j].index = i, j
}

// Push implements heap.Interface.
func (t *timers) Push(v any) {
	x := v.(*timer)
	x.index = len(*t)
	*t = append(*t, x)
}

// Pop implements heap.Interface.
func (t *timers) Pop() any {
	last := len(*t) - 1
	x := (*t)[last]
	(*t)[last] = nil
	*t = (*t)[:last]
	x.index = -1
	return x
}
