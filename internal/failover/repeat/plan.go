package repeat

//vigil:pure

import (
	"time"

	"vigil/internal/base/moment"
)

const (
	// retryWait is the sleep of the plain loop that a call must never fall behind.
	retryWait = time.Second
	// electionTime is how long JetStream can be without a leader. A call with less time must also use its last second.
	electionTime = 12 * time.Second
	// maxReserveWait is longer than an election of JetStream.
	maxReserveWait = 15 * time.Second
	// maxResumeWait is the time for answers to the attempts that the client has held while the connection was lost.
	maxResumeWait = 250 * time.Millisecond
)

// source is the part of the budget that allows a repeat.
type source uint8

const (
	fromPool source = iota
	fromRetry
	fromReserve
)

// plan decides when one call is repeated.
type plan struct {
	wait      time.Duration
	started   time.Time
	deadline  time.Time // zero for a call without one
	isRefused bool      // the first attempt has failed within wait
	attempts  int       // started so far
	running   int       // attempts that have not ended
	latest    time.Time // the start of the latest attempt
	retryAt   time.Time // zero until all attempts have failed, and again after each retry
	reserveAt time.Time // zero if the reserve is used
}

// newPlan returns the plan for a call that starts now. deadline is zero for a call without one.
func newPlan(now, deadline time.Time, wait time.Duration) plan {
	keep := maxReserveWait
	if !deadline.IsZero() {
		keep = min(keep, deadline.Sub(now)/10*9) // the last tenth is for the answer
	}
	return plan{wait: wait, started: now, deadline: deadline, reserveAt: now.Add(keep)}
}

// start records the start of an attempt.
func (p *plan) start(now time.Time) {
	p.attempts++
	p.running++
	p.latest = now
}

// end records the end of an attempt.
func (p *plan) end(now time.Time) {
	p.running--
	if p.attempts == 1 {
		p.isRefused = now.Sub(p.latest) < p.wait
	}
	if p.running == 0 && p.retryAt.IsZero() {
		p.retryAt = now.Add(retryWait)
	}
}

// spend records that the call is repeated.
func (p *plan) spend(s source) {
	switch s {
	case fromRetry:
		p.retryAt = time.Time{}
	case fromReserve:
		p.reserveAt = time.Time{}
	}
}

// poolAt returns the time from which the call may take a repeat from the pool. A running attempt is not repeated
// before hold.
func (p *plan) poolAt(hold time.Time) time.Time {
	due := p.latest.Add(p.wait << min(p.attempts-1, 2))
	if p.running > 0 {
		return moment.Max(due, hold)
	}
	if !p.isRefused {
		return due
	}
	hasLittleTime := !p.deadline.IsZero() && p.deadline.Sub(p.started) < electionTime
	if !hasLittleTime || p.retryAt.Before(p.deadline) {
		return p.retryAt // an earlier repeat could overtake a call that has less time left
	}
	// A plain loop would sleep past the deadline.
	if lastChance := p.deadline.Add(-p.wait); lastChance.After(p.latest) {
		return moment.Min(due, lastChance)
	}
	return due
}

// ownRepeat returns the next repeat that does not need the pool. Without one, at is zero.
func (p *plan) ownRepeat(hold time.Time) (at time.Time, s source) {
	switch {
	case p.running == 0:
		return p.retryAt, fromRetry
	case p.reserveAt.IsZero():
		return time.Time{}, fromReserve
	}
	return moment.Max(p.reserveAt, p.poolAt(hold)), fromReserve
}

// resumeWait returns the time from a reconnect to a repeat that was due before it.
func (p *plan) resumeWait() time.Duration {
	if p.running == 0 {
		return 0
	}
	return min(p.wait, maxResumeWait)
}
