package jetstream

import (
	"math"
	"slices"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
)

// queue makes the operations of one stream take effect in order, and completely. An operation begins only when the
// previous one has no task left. So a task can rely on the stream not to change between its steps, and no result depends
// on where steps end.
//
// A queue belongs to the name of a stream, because an operation can delete or create the stream. The requests that name
// no stream have the queue with the empty name.
type queue struct {
	engine *engine
	name   string
	// running is set while the engine executes code of an operation.
	running bool
	// added has the tasks that the running code has added, in order. They come before all others.
	added []task
	// unfinished has the tasks of the operation in progress. The next one is last.
	unfinished []task
	// waiting has the first task of each operation that has not begun, oldest first.
	waiting []task
	// timer runs while scheduled is set: from the moment at which tasks are left for later, until all are done.
	timer     timer
	scheduled bool

	// start is the value of the meter at the call of begin. inputWork sums up the work from there to the call of end.
	start     int64
	inputWork *roundWork
	// inputs is the number of waiting tasks that have a size. workEach is their mean work in the last step.
	inputs, workEach int
	// inputsWork is the work for all such tasks so far.
	inputsWork int
}

// task is a part of an operation.
type task struct {
	// step does about a millisecond of work, and reports whether the task is done. Tasks that it adds are
	// completed before its next call.
	step func() (done bool)
	// If stream is not nil and is no longer served, the task ends with a call of fail, which can be nil.
	stream *stream
	fail   func(*api.Error)
	// record has what a restart needs to complete the task. It is nil if the task changes nothing on disk, or
	// changes everything in its last step. storedAs is the name of the record, once it is stored.
	record   *taskRecord
	storedAs string
	size     int // the approximate memory for a message that the task keeps, in bytes
}

const (
	// maxInputWork limits the work for a stream's input in one round, and for a step of its queue. It is enough for one
	// read of small messages, unless they are costly.
	maxInputWork = 4 * store.Millisecond
	// Above these limits the engine does the steps of a queue at once, which delays all streams. maxWaitingBytes is for
	// all streams of an account. maxWaitingWork is for each stream. It is low because timeouts, such as ack_wait, keep
	// running while acks and requests wait.
	maxWaitingBytes = 64 << 20
	maxWaitingWork  = 1000 * store.Millisecond
	// taskOverhead is the approximate memory for a waiting message without its subjects and content, in bytes.
	taskOverhead = 384
	// taskWork is the work for a step of a task, apart from the work that the meter counts anyway.
	taskWork = 4
)

// queues has the queues of an engine.
type queues struct {
	// byName has the queue of each stream, and other queues while they have tasks.
	byName map[string]*queue
	// scheduled is the number of queues in which that field is set.
	scheduled int
	// round counts the calls of runTimers.
	round uint64
	// otherInput is queue.inputWork for all names without a stream. firstSteps is the work of the first steps that did
	// not complete their operation.
	otherInput, firstSteps roundWork
	waitingBytes           int
	overfull               []*queue // these may be above a limit, see relieve
}

// roundWork is work that was done in one round.
type roundWork struct {
	round uint64
	work  int
}

func (w *roundWork) add(e *engine, work int) {
	if w.round != e.queues.round {
		*w = roundWork{round: e.queues.round}
	}
	w.work += work
}

func (w *roundWork) isSpent(e *engine) bool {
	return w.round == e.queues.round && w.work >= e.meter.Limit(maxInputWork)
}

// queueOf returns the queue for the name of a stream. The caller must pass an operation to it.
func (e *engine) queueOf(name string) *queue {
	q := e.queues.byName[name]
	if q == nil {
		q = &queue{engine: e, name: name, inputWork: &e.queues.otherInput}
		q.timer = timer{at: math.MaxInt64, index: -1, run: q.runStep}
		e.queues.byName[name] = q
	}
	return q
}

// inProgress reports whether an operation has begun, and is not complete.
func (q *queue) inProgress() bool { return q.running || len(q.unfinished) > 0 }

// isIdle reports whether no operation is in progress or waits.
func (q *queue) isIdle() bool { return !q.inProgress() && len(q.waiting) == 0 }

// isOpen reports whether new input may begin at once. Costly input must wait, so that a burst for one stream does not
// delay the input for another one that arrives after it.
func (q *queue) isOpen() bool { return q.isIdle() && !q.inputWork.isSpent(q.engine) }

// hasAdded reports whether the running code has added tasks. It must then leave its remaining work to a later task or step.
func (q *queue) hasAdded() bool { return len(q.added) > 0 }

// mayContinue reports whether a loop of the running code may handle another element.
func (q *queue) mayContinue(budget store.Budget) bool { return !budget.Spent() && !q.hasAdded() }

// begin starts an operation that does not wait. No other one may be in progress. The caller does the first part of the
// work, and then calls end.
func (q *queue) begin() { q.running, q.start = true, q.engine.meter.Work() }

// end does the first step of the tasks that the caller of begin has added, unless the caller has done the work of a step.
func (q *queue) end() {
	e := q.engine
	q.running = false
	if q.hasAdded() {
		q.pushAdded()
		if e.meter.Since(q.start) < e.meter.Limit(store.Millisecond) {
			e.firstStep(func() bool { return q.advance(e.meter.Step()) })
		}
		q.pause()
	} else if q.inputWork == &e.queues.otherInput {
		q.pause()
	}
	q.inputWork.add(e, e.meter.Since(q.start))
}

// firstStep calls step, and reports whether it was the only one. After a burst of long operations, it returns false at
// once, so that the engine soon continues with the input of other streams.
func (e *engine) firstStep(step func() (done bool)) (done bool) {
	if e.queues.firstSteps.isSpent(e) {
		return false
	}
	start := e.meter.Work()
	if done = step(); !done {
		e.queues.firstSteps.add(e, e.meter.Since(start))
	}
	return done
}

// submit carries out an operation that consists of a task, now or in its turn.
func (q *queue) submit(t task) {
	if !q.isOpen() {
		q.wait(t)
		return
	}
	q.begin()
	q.then(t)
	q.end()
}

// wait adds an operation after all others.
func (q *queue) wait(t task) {
	all := &q.engine.queues
	t.save()
	q.waiting = append(q.waiting, t)
	if t.size > 0 {
		q.inputs, all.waitingBytes = q.inputs+1, all.waitingBytes+t.size
	}
	if q.isOverfull() && !slices.Contains(all.overfull, q) {
		all.overfull = append(all.overfull, q)
	}
	q.schedule()
}

func (q *queue) schedule() {
	e := q.engine
	if !q.scheduled {
		q.scheduled = true
		e.queues.scheduled++
	}
	e.timers.setBy(&q.timer, e.now+1)
}

// waitToRun adds an operation that runs a timer. If the timer has more to do, it runs for as long as the input before it has
// needed. With only one step for each pass through a long queue, deliveries and copies would fall ever further behind.
func (q *queue) waitToRun(t *timer) {
	e, before, used := q.engine, q.inputsWork, 0
	t.queued = true
	q.wait(task{step: func() bool {
		if !t.queued || e.stopping {
			return true
		}
		start := e.meter.Work()
		e.runTimer(t)
		used += timerWork + e.meter.Since(start)
		t.queued = t.queued && t.at <= e.now+1 && used < q.inputsWork-before
		return !t.queued
	}})
}

// then adds a task to the running operation. If no operation is running, the task becomes an operation that waits.
func (q *queue) then(t task) {
	if q.running {
		t.save()
		q.added = append(q.added, t)
	} else {
		q.wait(t)
	}
}

// then adds a task for the stream that needs no record. See queue.then.
func (s *stream) then(step func() (done bool)) { s.queue.then(task{stream: s, step: step}) }

// once returns the step of a task that consists of one call of f.
func once(f func()) func() (done bool) {
	return func() bool {
		f()
		return true
	}
}

func (q *queue) pushAdded() {
	slices.Reverse(q.added)
	q.unfinished = append(q.unfinished, q.added...)
	clear(q.added)
	q.added = q.added[:0]
}

// advance continues the operation in progress until the budget is spent. It reports whether the operation is complete.
func (q *queue) advance(budget store.Budget) (done bool) {
	for len(q.unfinished) > 0 {
		q.stepTask()
		if budget.Spent() {
			break
		}
	}
	return len(q.unfinished) == 0
}

// stepTask does a step of the next task.
func (q *queue) stepTask() {
	last := len(q.unfinished) - 1
	t, done := q.unfinished[last], true
	q.engine.meter.Add(taskWork)
	q.running = true
	if err := t.stream.goneError(); err == nil {
		done = t.step()
	} else if t.fail != nil {
		t.fail(err)
	}
	q.running = false
	if done {
		t.forget()
		q.unfinished = slices.Delete(q.unfinished, last, last+1)
	}
	q.pushAdded()
}

// goneError returns the error for work on a stream that the engine does not serve any more. It returns nil for a
// served stream, and if s is nil.
func (s *stream) goneError() *api.Error {
	if s == nil {
		return nil
	}
	switch e, name := s.engine, s.config.Name; {
	case s.isUnreadable():
		return api.ErrUnreadable
	case e.streams[name] == s:
		return nil
	case e.streams[name] != nil || e.suspended[name] != nil: // the store has failed, and may be open again
		return api.ErrUnavailable
	}
	return api.ErrNoStream
}

// step continues the operation in progress, and begins waiting ones, until its budget is spent.
func (q *queue) step() {
	e := q.engine
	budget, inputs, inputWork := e.meter.Budget(maxInputWork), 0, 0
	q.advance(e.meter.Step())
	for !q.inProgress() && len(q.waiting) > 0 && !budget.Spent() {
		t, start := q.waiting[0], e.meter.Work()
		q.waiting[0] = task{} // the array must not keep the task in memory
		q.waiting, q.unfinished = q.waiting[1:], append(q.unfinished, t)
		done := q.advance(e.meter.Step())
		if t.size > 0 {
			q.inputs, e.queues.waitingBytes = q.inputs-1, e.queues.waitingBytes-t.size
			q.inputsWork += e.meter.Since(start)
		}
		if t.size > 0 && done { // a long operation shows nothing about the input after it
			inputs, inputWork = inputs+1, inputWork+e.meter.Since(start)
			q.workEach = inputWork / inputs
		}
		if len(e.out.Data) >= maxOutput {
			break
		}
	}
	q.pause()
}

// pause must be called before the engine leaves the queue. It schedules the next step, or drops a queue without a use.
func (q *queue) pause() {
	e := q.engine
	if !q.isIdle() {
		q.schedule()
		return
	}
	if q.scheduled {
		q.scheduled, q.workEach = false, 0
		e.queues.scheduled--
		e.timers.set(&q.timer, math.MaxInt64)
	}
	if e.subjectOwner(q.name) == nil && e.suspended[q.name] == nil && e.queues.byName[q.name] == q {
		delete(e.queues.byName, q.name)
	}
}

// runStep is the function of q.timer. pause sets the time of its next call.
func (q *queue) runStep() (next int64) {
	q.step()
	return math.MaxInt64
}

// isOverfull reports whether the waiting input is above a limit. The limit for the work does not apply during a long
// operation: all streams would wait for its end.
func (q *queue) isOverfull() bool {
	tooMuchWork := !q.inProgress() && q.inputs > maxWaitingWork/max(q.workEach, 1)
	return tooMuchWork || q.inputs > 0 && q.engine.queues.waitingBytes > maxWaitingBytes
}

// relieve does steps until no queue is above its limits. No operation may be running.
func (e *engine) relieve() {
	for all := &e.queues; len(all.overfull) > 0; all.overfull = slices.Delete(all.overfull, 0, 1) {
		for q := all.overfull[0]; q.isOverfull(); {
			q.step()
		}
	}
}

// finishOperations completes all operations, also those that they cause in other streams.
func (e *engine) finishOperations() {
	for again := true; again; {
		again = false
		for _, q := range sorted(e.queues.byName) {
			for ; !q.isIdle(); again = true {
				q.step()
			}
		}
	}
}

// hasLongWork reports whether a queue has work for the next round.
func (e *engine) hasLongWork() bool { return e.queues.scheduled > 0 && !e.stopping }
