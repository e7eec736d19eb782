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
	Timeouts
	// Connected must be called when TCP has connected.
	Connected func()
	// Late reports that the server has sent nothing within Timeouts.Answer. If the attempt may continue, call Late again
	// from time to time. Only the oldest attempt at an address may, for at most maxQueueTime.
	Late func(err error) (mayContinue bool)
	// Answered reports the server's INFO. It ends the other attempts at this address, so that the server gets one login.
	Answered func()
}

// attempt is a call of Host.Try.
type attempt struct {
	// Fixed after construction.
	target  Target
	began   time.Time
	isExtra bool // an older attempt at this address was open when it began
	cancel  context.CancelFunc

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
func (r *round[C]) try(ctx context.Context, a *attempt, timeouts Timeouts) {
	conn, failure := r.host.Try(ctx, Attempt{
		Target:    a.target,
		Timeouts:  timeouts,
		Connected: func() { a.isConnected.Store(true) },
		Answered:  func() { r.reportAnswer(ctx, a) },
		Late: func(err error) bool {
			mayContinue := !r.plan.request.Once && a.mayKeepPlace()
			if mayContinue {
				r.reportLate(ctx, a, Failure{NoInfo, err})
			}
			return mayContinue
		},
	})
	a.cancel()
	r.reports <- report[C]{attempt: a, kind: attemptEnded, conn: conn, failure: failure}
}

// mayKeepPlace reports whether a silent connection may stay open. If a name has several addresses, another connection of
// the same attempt may have an answer.
func (a *attempt) mayKeepPlace() bool {
	return !a.isExtra && !a.hasAnswer.Load() && time.Since(a.began) < maxQueueTime
}

// watch reports when an attempt is late: see Host.Overlaps. Until TCP connects, an attempt costs the server nothing, and
// is repeated sooner.
func (r *round[C]) watch(ctx context.Context, a *attempt, lateAfter time.Duration) {
	first := min(lateAfter, maxWaitLater)
	sleep(ctx, first+r.host.LinkTime)
	if a.isConnected.Load() {
		sleep(ctx, lateAfter-first)
		for ctx.Err() == nil && r.host.IsPaused != nil && r.host.IsPaused(a.target) {
			sleep(ctx, ParallelDelay)
		}
	}
	if ctx.Err() == nil {
		r.reportLate(ctx, a, Failure{NoAnswer, context.DeadlineExceeded})
	}
}

func (r *round[C]) reportLate(ctx context.Context, a *attempt, f Failure) {
	wasLate := a.isLate.Swap(true)
	if !wasLate {
		r.send(ctx, report[C]{attempt: a, kind: attemptLate, failure: &f})
	}
}

func (r *round[C]) reportAnswer(ctx context.Context, a *attempt) {
	a.hasAnswer.Store(true)
	if a.isExtra || a.isLate.Load() { // otherwise it is the only attempt at its address
		r.send(ctx, report[C]{attempt: a, kind: attemptAnswered})
	}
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
