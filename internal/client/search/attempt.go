package search

import (
	"context"
	"sync/atomic"
	"time"
)

// Attempt is the argument of Host.Try.
//
// The queue of a busy server looks like a port that stays silent forever. So a late attempt keeps its place in the queue,
// but it counts as failed, and the address is tried again in parallel. Without Host.Overlaps, Try reports the lateness.
type Attempt struct {
	Target
	// LateAfter is the time without progress after which a connection that has no INFO yet is late.
	LateAfter time.Duration
	// Connected must be called when TCP has connected.
	Connected func()
	// Late reports a silence of LateAfter or more. If the connection may stay open, call Late again from time to time.
	// Only that of the oldest attempt at an address may, for at most maxQueueTime.
	Late func(silence time.Duration, err error) (mayStayOpen bool)
	// Answered reports the server's INFO. It ends the other attempts at this address, so that the server gets one login.
	// It returns the longest time without progress from now on, until the subscriptions are confirmed.
	Answered func() (loginTimeout time.Duration)
}

// attempt is a call of Host.Try.
type attempt struct {
	// Fixed after construction.
	target   Target
	began    time.Time
	isExtra  bool // an older attempt at this address was open when it began
	timeouts timeouts
	cancel   context.CancelFunc

	isConnected, isLate, hasAnswer atomic.Bool

	// Owned by the round.
	isCounted  bool // the plan has its failure
	isReplaced bool // another attempt at this address got an answer first
}

func (a *attempt) competesWith(other *attempt) bool {
	return other != a && other.target.Address == a.target.Address
}

// report is a message from an attempt to its round.
type report[C any] struct {
	*attempt
	kind    reportKind
	conn    C
	failure *Failure
}

func (r report[C]) hasConn() bool { return r.kind == attemptEnded && r.failure == nil }

type reportKind uint8

const (
	attemptEnded reportKind = iota
	attemptLate
	attemptAnswered
)

// try makes an attempt, and reports its end.
func (r *round[C]) try(ctx context.Context, a *attempt) {
	conn, failure := r.host.Try(ctx, Attempt{
		Target:    a.target,
		LateAfter: a.timeouts.late,
		Connected: func() { r.reportConnected(a) },
		Late:      func(silence time.Duration, err error) bool { return r.reportSilence(ctx, a, silence, err) },
		Answered:  func() time.Duration { return r.reportAnswer(ctx, a) },
	})
	a.cancel()
	r.reports <- report[C]{attempt: a, kind: attemptEnded, conn: conn, failure: failure}
}

func (r *round[C]) reportConnected(a *attempt) {
	a.isConnected.Store(true)
	if r.host.Connected != nil {
		r.host.Connected(a.target)
	}
}

func (r *round[C]) reportSilence(ctx context.Context, a *attempt, silence time.Duration, err error) (mayStayOpen bool) {
	// If a name has several addresses, another connection of the same attempt may have an answer.
	isNeeded := !a.isExtra && !a.hasAnswer.Load()
	if !isNeeded || silence >= maxQueueTime || r.plan.request.Once {
		return false
	}
	if r.allowsAnother(a) {
		r.reportLate(ctx, a, Failure{NoInfo, err})
	}
	return true
}

// watch reports when an attempt is late: see Host.Overlaps. Until TCP connects, an attempt costs the server nothing, and
// is repeated sooner.
func (r *round[C]) watch(ctx context.Context, a *attempt) {
	first := min(a.timeouts.late, maxWaitLater)
	sleep(ctx, first+r.host.LinkTime)
	if a.isConnected.Load() {
		sleep(ctx, a.timeouts.late-first)
		for ctx.Err() == nil && !r.allowsAnother(a) {
			sleep(ctx, ParallelDelay)
		}
	}
	if ctx.Err() == nil {
		r.reportLate(ctx, a, Failure{NoAnswer, context.DeadlineExceeded})
	}
}

func (r *round[C]) allowsAnother(a *attempt) bool {
	return r.host.Pace == nil || r.host.Pace(a.target).allowsAnother(time.Since(a.began))
}

func (r *round[C]) reportLate(ctx context.Context, a *attempt, f Failure) {
	wasLate := a.isLate.Swap(true)
	if !wasLate {
		r.send(ctx, report[C]{attempt: a, kind: attemptLate, failure: &f})
	}
}

func (r *round[C]) reportAnswer(ctx context.Context, a *attempt) (loginTimeout time.Duration) {
	a.hasAnswer.Store(true)
	if a.isExtra || a.isLate.Load() { // otherwise it is the only attempt at its address
		r.send(ctx, report[C]{attempt: a, kind: attemptAnswered})
	}
	if a.isLate.Load() { // the login must pass the same queue
		return maxQueueTime
	}
	return a.timeouts.login
}

func (r *round[C]) send(ctx context.Context, rep report[C]) {
	select {
	case r.reports <- rep:
	case <-ctx.Done():
	}
}

func sleep(ctx context.Context, d time.Duration) {
	select {
	case <-time.After(d):
	case <-ctx.Done():
	}
}
