package jetstream

import (
	"math"

	"vigil/broker/internal/store"
)

// One goroutine serves all streams, so long work is done in steps of about a millisecond. The first
// step usually runs at once, and for most requests it is the only one. Otherwise the work becomes a job. The
// engine runs one step of one job at a time, and handles its input in between. So a step must expect
// that the stream has changed since the previous one.
//
// Work is counted on a [store.Meter]. Its unit is also called a step, but is far smaller: a step of a job
// is about store.Millisecond steps of the meter. Constants such as timerWork are in the meter's unit.

// job is work for a stream that needs further steps.
type job struct {
	stream *stream // or nil, for work that needs no stream
	step   func() (done bool)
	// end is called after the last step, with nil. It is called with an error if the stream was
	// deleted or its store has failed. It can be nil.
	end func(*apiError)
	// essential is set if the engine must complete the job before it stops.
	essential bool
}

const (
	// searchStep is the work of one step, in the unit of [store.Stream.Next].
	searchStep = store.Millisecond
	// maxJobs limits the jobs of an account. Further work is done at once, which slows the clients down.
	maxJobs = 1024
	// maxLongSteps limits the steps in a row that leave more work to do, for requests and for timers.
	maxLongSteps = 3
)

// newStep returns the budget for one step.
func (e *engine) newStep() store.Budget { return e.meter.Budget(store.Millisecond) }

// firstStep runs the first step of a search, and reports whether that was the only one. After a burst of long
// requests, it runs no step in a long stream: the caller's job then does, so that other streams are served in between.
func (s *stream) firstStep(step func() (done bool)) (done bool) {
	e := s.engine
	if e.longSteps >= maxLongSteps && s.stored.State().Messages > searchStep {
		return false
	}
	if done = step(); !done {
		e.longSteps++
	}
	return done
}

// startJob makes the engine call step until it returns true, and then end. See job.
func (s *stream) startJob(step func() (done bool), end func(*apiError)) {
	e, j := s.engine, job{stream: s, step: step, end: end}
	if len(e.jobs) >= maxJobs {
		for !j.advance() {
		}
		return
	}
	e.queueJob(j)
}

// queueJob adds a job, even above maxJobs.
func (e *engine) queueJob(j job) {
	e.jobs = append(e.jobs, j)
	e.timers.setBy(&e.jobTimer, e.now+1)
}

// advance runs the next step. It reports whether the job has ended.
func (j job) advance() (ended bool) {
	err := j.stream.goneError()
	if err == nil && !j.step() {
		return false
	}
	if j.end != nil {
		j.end(err)
	}
	return true
}

// goneError returns the error for work on a stream that the engine does not serve any more. It returns nil for a
// served stream, and if s is nil.
func (s *stream) goneError() *apiError {
	if s == nil {
		return nil
	}
	switch e, name := s.engine, s.config.Name; {
	case s.isUnreadable():
		return errUnreadable
	case e.streams[name] == s:
		return nil
	case e.streams[name] != nil || e.suspended[name] != nil: // the store has failed, and may be open again
		return errUnavailable
	}
	return errNoStream
}

// finishEssentialJobs completes the essential jobs, also those that they start.
func (e *engine) finishEssentialJobs() {
	for i := 0; i < len(e.jobs); i++ {
		if j := e.jobs[i]; j.essential {
			e.jobs[i] = job{step: func() bool { return true }}
			for !j.advance() {
			}
		}
	}
}

// runJob runs one step. The jobs take turns. It returns the time of its next call.
func (e *engine) runJob() (next int64) {
	j := e.jobs[0]
	e.jobs[0] = job{} // the array must not keep an ended job in memory
	if e.jobs = e.jobs[1:]; !j.advance() {
		e.jobs = append(e.jobs, j)
	}
	if len(e.jobs) == 0 {
		return math.MaxInt64
	}
	return e.now + 1
}

// answerAfter is for the handler of a request. It calls step until that returns true, and then
// answer. The handler must return the result of answerAfter.
func (s *stream) answerAfter(r *apiRequest, step func() (done bool), answer func() (any, *apiError)) (any, *apiError) {
	if step() {
		return answer()
	}
	return s.answerLater(r, step, answer)
}

// answerAfterSearch is like answerAfter, for a request that changes nothing. See firstStep.
func (s *stream) answerAfterSearch(r *apiRequest, step func() (done bool), answer func() (any, *apiError)) (any, *apiError) {
	if s.firstStep(step) {
		return answer()
	}
	return s.answerLater(r, step, answer)
}

// answerLater is like answerAfter, but it leaves all steps to a job.
func (s *stream) answerLater(r *apiRequest, step func() (done bool), answer func() (any, *apiError)) (any, *apiError) {
	r.detach()
	s.startJob(step, func(err *apiError) {
		var result any
		if err == nil {
			result, err = answer()
		}
		s.engine.answer(r, result, err)
	})
	return answersLater, nil
}
