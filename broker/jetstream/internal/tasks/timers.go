package tasks

//vigil:pure

import "math"

// Timer is a function that the engine calls at a set time. Set its exported fields, and pass it to Add. After
// that, only the scheduler may change At.
type Timer struct {
	At    int64               // when Run must be called, on the monotonic clock
	index int                 // position in the heap, or -1 if the timer is stopped
	Run   func() (next int64) // returns the time of its next call
	// Owner is the name of the stream that Run reads or changes, or "". Each call is an operation in its queue.
	Owner string
	// queued is set while the timer is due, and waits in that queue.
	queued bool
}

// Add starts a new timer. t.At must be set.
func (s *Scheduler) Add(t *Timer) {
	t.index = -1
	s.Set(t, t.At)
}

// Set changes the time of a timer. math.MaxInt64 stops it.
func (s *Scheduler) Set(t *Timer, at int64) {
	t.At = at
	switch {
	case at == math.MaxInt64:
		s.stopTimer(t)
	case t.index < 0:
		s.timers.Push(t)
	default:
		s.timers.Fix(t.index)
	}
}

// SetBy makes a timer run at a time or earlier. An overdue timer keeps its place before those that are due later.
func (s *Scheduler) SetBy(t *Timer, at int64) {
	if at < t.At || t.index < 0 {
		s.Set(t, at)
	}
}

// Remove stops a timer, also if it waits in a queue.
func (s *Scheduler) Remove(t *Timer) {
	t.queued = false
	s.stopTimer(t)
}

func (s *Scheduler) stopTimer(t *Timer) {
	if t.index >= 0 {
		s.timers.Remove(t.index)
	}
}

// Next returns the time of the earliest timer, or math.MaxInt64 without a timer.
func (s *Scheduler) Next() int64 {
	if s.timers.Len() == 0 {
		return math.MaxInt64
	}
	return s.timers.At(0).At
}

// Timers returns the timers that are not stopped, in no order.
func (s *Scheduler) Timers() (list []*Timer) {
	for i := range s.timers.Len() {
		list = append(list, s.timers.At(i))
	}
	return list
}
