package jetstream

//vigil:pure

import "math"

// timer is a function that the engine calls at a set time. Its owner sets at, run and owner, and passes it to add.
type timer struct {
	at    int64               // when run must be called, on the monotonic clock
	index int                 // position in the heap, or -1 if the timer is stopped
	run   func() (next int64) // returns the time of its next call
	// owner is the name of the stream that run reads or changes, or "". Each call is an operation in its queue.
	owner string
	// queued is set while the timer is due, and waits in that queue.
	queued bool
}

// add starts a new timer. t.at must be set.
func (s *scheduler) add(t *timer) {
	t.index = -1
	s.set(t, t.at)
}

// set changes the time of a timer. math.MaxInt64 stops it.
func (s *scheduler) set(t *timer, at int64) {
	t.at = at
	switch {
	case at == math.MaxInt64:
		s.stopTimer(t)
	case t.index < 0:
		s.timers.Push(t)
	default:
		s.timers.Fix(t.index)
	}
}

// setBy makes a timer run at a time or earlier. An overdue timer keeps its place before those that are due later.
func (s *scheduler) setBy(t *timer, at int64) {
	if at < t.at || t.index < 0 {
		s.set(t, at)
	}
}

// remove stops a timer, also if it waits in a queue.
func (s *scheduler) remove(t *timer) {
	t.queued = false
	s.stopTimer(t)
}

func (s *scheduler) stopTimer(t *timer) {
	if t.index >= 0 {
		s.timers.Remove(t.index)
	}
}

// next returns the time of the earliest timer, or math.MaxInt64 without a timer.
func (s *scheduler) next() int64 {
	if s.timers.Len() == 0 {
		return math.MaxInt64
	}
	return s.timers.At(0).at
}

// allTimers returns the timers that are not stopped, in no order.
func (s *scheduler) allTimers() (list []*timer) {
	for i := range s.timers.Len() {
		list = append(list, s.timers.At(i))
	}
	return list
}
