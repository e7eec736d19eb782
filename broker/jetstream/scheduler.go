package jetstream

//vigil:pure

import (
	"maps"
	"math"
	"slices"
	"strings"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/output"
	"vigil/internal/minheap"
)

// scheduler has the timers and queues of an engine, and decides which of them runs next.
type scheduler struct {
	// Fixed after construction.
	clock *clock.Clock
	meter *store.Meter
	out   *output.Buffer
	// hasStream reports whether a stream has the name of a queue.
	hasStream func(name string) bool

	timers minheap.Heap[*timer] // those that are not stopped
	// queues has the queue of each stream, and other queues while they have tasks.
	queues map[string]*queue
	// scheduled is the number of queues in which that field is set.
	scheduled int
	// round counts the calls of runTimers.
	round uint64
	// otherInput is queue.inputWork for all names without a stream. firstSteps is the work of the first steps that did
	// not complete their operation.
	otherInput, firstSteps roundWork
	waitingBytes           int      // the sum of the sizes of all waiting tasks
	overfull               []*queue // these may be above a limit, until relieve does their steps
	stopped                bool
}

// newScheduler returns a scheduler without timers. It pauses its work while out has enough. It drops an idle queue
// unless hasStream returns true for its name.
func newScheduler(c *clock.Clock, meter *store.Meter, out *output.Buffer, hasStream func(name string) bool) *scheduler {
	return &scheduler{clock: c, meter: meter, out: out, hasStream: hasStream, queues: make(map[string]*queue), timers: minheap.Heap[*timer]{
		Before: func(a, b *timer) bool { return a.at < b.at },
		Moved:  func(t *timer, index int) { t.index = index },
	}}
}

// stop completes all operations. No timer runs after that.
func (s *scheduler) stop() {
	s.stopped = true
	s.finishOperations()
}

// isStopped reports whether stop was called.
func (s *scheduler) isStopped() bool { return s.stopped }

// hasQueue reports whether a name has a queue: it belongs to a stream, or has operations that are not complete.
func (s *scheduler) hasQueue(name string) bool { return s.queues[name] != nil }

// finishOperationsIf completes the operations of each name for as long as selected returns true for it.
func (s *scheduler) finishOperationsIf(selected func(name string) bool) {
	for _, q := range s.sortedQueues() {
		for selected(q.name) && !q.isIdle() {
			q.step()
		}
	}
}

// sortedQueues returns the queues sorted by name, so that each run has the same order.
func (s *scheduler) sortedQueues() []*queue {
	return slices.SortedFunc(maps.Values(s.queues), func(a, b *queue) int { return strings.Compare(a.name, b.name) })
}

const (
	// maxTimerWork limits the work of runTimers, apart from that of its last timer.
	maxTimerWork = 2 * store.Millisecond
	// timerWork is the work for a timer, apart from the work that the meter counts anyway.
	timerWork = 40
)

// runTimers runs the timers that are due, and returns the time of the next one. It leaves some for its next call if
// they have much work.
func (s *scheduler) runTimers() (next int64) {
	if s.stopped {
		return math.MaxInt64
	}
	for budget := s.meter.Budget(maxTimerWork); !budget.Spent() && len(s.out.Data) < output.Enough && s.next() <= s.clock.Now; {
		s.meter.Add(timerWork)
		s.runInTurn(s.timers.At(0))
		s.relieve()
	}
	s.round++
	return s.next()
}

// runInTurn runs a timer that is due, now or after the operations that its owner already has.
func (s *scheduler) runInTurn(t *timer) {
	s.set(t, math.MaxInt64)
	var q *queue
	if t.owner != "" {
		q = s.queues[t.owner]
	}
	switch {
	case q == nil:
		s.runTimer(t)
	case q.isIdle():
		q.begin()
		s.runTimer(t)
		q.end()
	case !t.queued:
		q.waitToRun(t)
	}
}

func (s *scheduler) runTimer(t *timer) {
	s.set(t, math.MaxInt64)           // stopped while it runs
	at := max(t.run(), s.clock.Now+1) // if it is due again, the other timers run first
	s.set(t, min(at, t.at))           // run may have set an earlier time, for example with wake
}

// roundWork is work that was done in one round.
type roundWork struct {
	round uint64
	work  int
}

func (w *roundWork) add(s *scheduler, work int) {
	if w.round != s.round {
		*w = roundWork{round: s.round}
	}
	w.work += work
}

func (w *roundWork) isSpent(s *scheduler) bool {
	return w.round == s.round && w.work >= s.meter.Limit(maxInputWork)
}

// queueOf returns the queue for the name of a stream. The caller must pass an operation to it.
func (s *scheduler) queueOf(name string) *queue {
	q := s.queues[name]
	if q == nil {
		q = &queue{scheduler: s, name: name, inputWork: &s.otherInput}
		q.timer = timer{at: math.MaxInt64, index: -1, run: q.runStep}
		s.queues[name] = q
	}
	return q
}

// firstStep calls step, and reports whether it was the only one. After a burst of long operations, it returns false at
// once, so that the engine soon continues with the input of other streams.
func (s *scheduler) firstStep(step func() (done bool)) (done bool) {
	if s.firstSteps.isSpent(s) {
		return false
	}
	start := s.meter.Work()
	done = step()
	if !done {
		s.firstSteps.add(s, s.meter.Since(start))
	}
	return done
}

// relieve does steps until no queue is above its limits. No operation may be running.
func (s *scheduler) relieve() {
	for len(s.overfull) > 0 {
		for q := s.overfull[0]; q.isOverfull(); {
			q.step()
		}
		s.overfull = slices.Delete(s.overfull, 0, 1)
	}
}

// finishOperations completes all operations, also those that they cause in other streams.
func (s *scheduler) finishOperations() {
	for again := true; again; {
		again = false
		for _, q := range s.sortedQueues() {
			for ; !q.isIdle(); again = true {
				q.step()
			}
		}
	}
}

// hasLongWork reports whether a queue has work for the next round.
func (s *scheduler) hasLongWork() bool { return s.scheduled > 0 && !s.stopped }
