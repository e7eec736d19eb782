package repeat

//vigil:pure

import (
	"time"

	"vigil/internal/moment"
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

// needsProbe reports whether a repeat must find out if an outage is over. A new call does that at no cost.
func (h *history) needsProbe(now time.Time) bool {
	return now.Sub(h.lastCall) >= retryWait
}
