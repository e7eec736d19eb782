package subscriber

import (
	"fmt"
	"sync/atomic"
	"time"

	"vigil/subscriber/internal/position"
)

// jobTimer applies JobTimeout to the jobs of one handler goroutine. A nil jobTimer never expires.
type jobTimer struct {
	// Fixed after construction.
	workers  *workers
	limit    time.Duration
	handedOn chan *position.Overdue // from handOn to stop

	timer     *time.Timer // nil before the first job
	job       position.ID
	isOverdue atomic.Bool // the handler still runs, and its job was handed on
}

// newJobTimer returns nil without the option JobTimeout.
func newJobTimer(s *Subscription) *jobTimer {
	if s.opts.jobTimeout == 0 {
		return nil
	}
	return &jobTimer{
		workers:  s.reader.mode.(*workers),
		limit:    s.opts.jobTimeout,
		handedOn: make(chan *position.Overdue, 1),
	}
}

func (t *jobTimer) start(job position.ID) {
	if t == nil {
		return
	}
	t.job = job
	if t.timer == nil {
		t.timer = time.AfterFunc(t.limit, t.handOn) // stop waits for its goroutine
	} else {
		t.timer.Reset(t.limit)
	}
}

// stop is called when the handler has returned. It returns the job if that was handed on.
func (t *jobTimer) stop() (overdue *position.Overdue) {
	if t == nil {
		return nil
	}
	isInTime := t.timer.Stop()
	if isInTime {
		return nil
	}
	overdue = <-t.handedOn
	t.isOverdue.Store(false)
	return overdue
}

// handOn ends the reservation of the job, so that a free handler of any worker gets it.
func (t *jobTimer) handOn() {
	w := t.workers
	w.reserving.Lock()
	defer w.reserving.Unlock()
	w.mu.Lock()
	job, subject := w.jobs.MarkOverdue(t.job)
	w.mu.Unlock()
	t.isOverdue.Store(true)
	if w.ctx.Err() == nil { // after Close, the job returns after ack_wait
		w.sub.queue.addOpenJob()
		w.answer(subject, ackNak)
		err := fmt.Errorf("job %d has exceeded its JobTimeout of %v, and is handed on; "+
			"look for a call that blocks the handler, or raise the timeout", t.job.Sequence(), t.limit)
		w.client.Emit(Event{Kind: EventStalled, At: time.Now(), Subject: w.sub.subject, Err: err})
	}
	t.handedOn <- job
}

// finishLate frees the handler of an overdue job. A success is acked, or a job that always takes too
// long would never end. A failure gets no second nak: that would take the job from its next handler.
func (t *jobTimer) finishLate(job *position.Overdue, isDone bool) {
	w := t.workers
	w.mu.Lock()
	subject := w.jobs.FinishOverdue(job, isDone, time.Now())
	w.mu.Unlock()
	w.answer(subject, ackDone)
}
