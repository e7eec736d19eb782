package repeat

//vigil:pure

import (
	"sort"
	"time"

	"vigil/internal/base/moment"
)

const (
	// poolSize limits the burst of repeats that a service gets when it pauses.
	poolSize = 4
	// repeatsPerAnswer lets the repeats multiply after an outage, even if half of them are still lost.
	repeatsPerAnswer = 3
	// trialInterval is how often an empty pool allows a repeat, which finds out whether an outage is over.
	trialInterval = 500 * time.Millisecond
	// maxGapWaits limits the gap between two late answers of a short queue, in units of wait. The service also handles
	// earlier repeats, and their answers are not seen. In a longer queue, the gap can be as long as that queue.
	maxGapWaits = 8
)

// history has the recent events of all calls on a connection. It decides whether a copy could lengthen a queue.
type history struct {
	late     lateAnswers
	progress progress

	lastCall        time.Time // its start
	lastLost        time.Time // when a call has last seen the connection lost
	lastRefusal     time.Time
	lastAnswer      time.Time
	lastQuickAnswer time.Time // within the wait of its call

	// isRecovering is set from a refusal until the next quick answer. A service that returns may be slower than wait.
	isRecovering bool
	// isSilent is set if a whole call has passed since the last answer. A queue may be longer than the deadlines.
	isSilent bool
	// backlogUntil is how long a service may work on calls that have timed out. No answers show that.
	backlogUntil time.Time
}

// addAnswer records the result of a call.
func (h *history) addAnswer(a answer, wait time.Duration) {
	took := a.arrived.Sub(moment.Max(a.started, h.lastLost)) // the wait for a reconnect shows no queue
	h.lastAnswer = a.arrived
	h.isSilent = false
	if took <= wait {
		h.lastQuickAnswer = a.arrived
		h.isRecovering = false
		h.backlogUntil = time.Time{}
	}
	h.late.add(a.arrived, took, wait, h.lastCall.After(a.started))
	h.progress.add(a, h.maxWork(wait))
}

// addRefusal records an error of a refused call. It does not delay the calls to other services that answer quickly.
func (h *history) addRefusal(now time.Time) {
	h.lastRefusal = now
	h.isRecovering = now.Sub(h.lastQuickAnswer) > retryWait
}

// addTimeout records that a call has reached its deadline with a running attempt.
func (h *history) addTimeout(now time.Time, p plan) {
	age := now.Sub(p.started)
	hasSeenQueue := h.late.last.After(p.started) && h.late.took > retryWait // a shorter time can be the work for one request
	if p.isRefused || hasSeenQueue {
		h.backlogUntil = now.Add(age)
	}
	if h.lastAnswer.Before(p.started) {
		h.isSilent = true
	}
}

// maxWork returns the time that a service may need for one request.
func (h *history) maxWork(wait time.Duration) time.Duration {
	if h.isRecovering {
		return max(wait, retryWait)
	}
	return wait
}

// holdUntil returns the time until which a running attempt may still be in the queue of a service.
func (h *history) holdUntil(started time.Time, wait time.Duration) time.Time {
	nextAnswerBy := h.progress.movedAt(started).Add(h.maxWork(wait))
	nextAnswerBy = moment.Max(nextAnswerBy, h.backlogUntil)
	hasHeardNothing := moment.Max(h.lastAnswer, h.lastRefusal).Before(started)
	if hasHeardNothing { // the newest call finds out at no cost whether the silence is over
		nextAnswerBy = moment.Max(nextAnswerBy, h.lastCall.Add(min(wait, retryWait)))
	}
	return moment.Max(nextAnswerBy, h.late.holdUntil(started))
}

// needsTrial reports whether a repeat must find out if an outage is over. A new call does that at no cost.
func (h *history) needsTrial(now time.Time) bool {
	return now.Sub(h.lastCall) >= retryWait
}

// lateAnswers describes the latest answers on a connection that took longer than the wait of their calls. They show that
// a service has a queue. A repeat would only make that queue longer.
type lateAnswers struct {
	took  time.Duration // the longest time of an answer; it shrinks by the time that has passed since
	last  time.Time     // when the latest one arrived
	wait  time.Duration // of its call
	until time.Time     // the queue counts as empty if no other one arrives by then
}

// add records an answer to an attempt that has run for took. hasFollowers is true if a call has started meanwhile.
func (l *lateAnswers) add(now time.Time, took, wait time.Duration, hasFollowers bool) {
	if took <= wait { // the queue is empty, or this answer is from another service
		l.until = moment.Min(l.until, l.last.Add(2*l.wait))
		return
	}
	l.took = max(took, l.took-now.Sub(l.last))
	l.last = now
	l.wait = wait
	gap := maxGapWaits * wait
	if hasFollowers {
		gap = max(gap, took)
	}
	l.until = now.Add(gap)
}

// holdUntil returns the time until which an attempt may still be in the queue. The factor allows for a service whose
// members have queues of different lengths.
func (l lateAnswers) holdUntil(started time.Time) time.Time {
	return moment.Min(l.until, started.Add(2*l.took))
}

// answer has the times of an attempt that got a result.
type answer struct {
	started time.Time
	arrived time.Time
}

// progress has the recent answers on a connection. Both of their times ascend.
//
// An attempt in a service's queue is behind older ones. While those get answers, it moves up, and needs no repeat.
type progress []answer

// add records an answer, and removes those that arrived more than keep before it.
func (p *progress) add(a answer, keep time.Duration) {
	kept := p.startedBy(a.started) // a is ahead of the others, and more recent
	for len(kept) > 0 && a.arrived.Sub(kept[0].arrived) > keep {
		kept = kept[1:]
	}
	*p = append(kept, a)
}

// startedBy returns the answers to the attempts that started at t or earlier.
func (p progress) startedBy(t time.Time) progress {
	n := sort.Search(len(p), func(i int) bool { return p[i].started.After(t) })
	return p[:n]
}

// movedAt returns when an attempt has last moved up: at its start, or at a later answer to an older attempt.
func (p progress) movedAt(started time.Time) time.Time {
	ahead := p.startedBy(started)
	if len(ahead) == 0 {
		return started
	}
	return moment.Max(started, ahead[len(ahead)-1].arrived)
}
