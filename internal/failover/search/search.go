package search

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/base/jitter"
	"vigil/internal/base/wait"
)

// Callbacks has the parts of a search that differ between the clients, the guard and the proxy. C is a connection.
type Callbacks[C any] struct {
	Timing
	// Overlaps is for a Try that cannot see whether it makes progress. The search then decides by the clock when an attempt
	// is late, and Try must have a timeout of its own.
	Overlaps bool
	// Pace, if set, returns the present limit for attempts at t. Several calls run at the same time.
	Pace func(t Target) Pace

	// Targets returns the servers, the best first. It is called before each attempt.
	Targets func(ctx context.Context) []Target
	// Try makes an attempt, until ctx ends. Several calls run at the same time. The failure is nil if it has worked.
	Try func(ctx context.Context, a Attempt) (C, *Failure)
	// Discard closes a connection that is not needed.
	Discard func(C)
	// Planned, if set, gets the next attempt, perhaps several times. With a wait of 0, the attempt begins now.
	Planned func(t Target, wait time.Duration)
	// Connected, if set, is called when TCP has connected in an attempt at t. Several calls run at the same time.
	Connected func(t Target)
	// Failed, if set, gets each failure. With Overlaps, that of a late attempt has the error context.DeadlineExceeded.
	Failed func(t Target, f Failure)
}

// Failure is the result of an attempt that has not worked.
type Failure struct {
	Outcome Outcome
	Err     error
}

// Search finds a server for one Request.
type Search[C any] struct {
	// Fixed after construction.
	caller Callbacks[C]
	ctx    context.Context
	cancel context.CancelFunc

	// Owned by Run, until it has a result.
	plan    *Plan
	foundAt *Target // of the last result

	mu       sync.Mutex
	refusals refusals // guarded by mu
}

// New prepares a search, which ends with ctx or Stop.
func New[C any](ctx context.Context, r Request, h Callbacks[C]) *Search[C] {
	s := &Search[C]{caller: h, plan: NewPlan(r, h.Timing, time.Now(), jitter.New())}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// Find is Run for a caller whose attempts end quickly with their context. It returns the zero C without a result.
func (s *Search[C]) Find() (conn C) {
	s.Run(func(c C) { conn = c })
	return conn
}

// Run calls found with the first connection, and then waits for the other attempts. It has no result if the search is
// stopped, or has tried each server with Request.Once.
//
// Call Run again if that connection was of no use after all. Its server is then tried again only after a wait.
func (s *Search[C]) Run(found func(C)) {
	if s.foundAt != nil {
		s.plan.Fail(s.foundAt.Address, Unfinished, time.Now())
		s.mu.Lock()
		s.refusals.forget(*s.foundAt, time.Now())
		s.mu.Unlock()
	}
	if s.plan.request.NeedsSlot {
		hasSlot := doubtLogins.acquire(s.ctx)
		if !hasSlot {
			return
		}
		defer doubtLogins.release()
	}
	ctx, cancel := context.WithCancel(s.ctx)
	r := round[C]{Search: s, reports: make(chan report[C])}
	first, ok := r.awaitFirst(ctx)
	cancel()
	s.plan.EndAll()
	if ok {
		s.foundAt = &first.target
		found(first.conn)
	}
	r.discardRest()
}

// Stop ends the search. It does not wait for Run, which may still have a result.
func (s *Search[C]) Stop() { s.cancel() }

// round is one call of Run.
type round[C any] struct {
	*Search[C]
	reports  chan report[C]
	open     []*attempt // those in progress, late or not
	latest   *attempt   // nil before the first one
	watchers sync.WaitGroup
}

func (r *round[C]) awaitFirst(ctx context.Context) (first report[C], ok bool) {
	timer := time.NewTimer(maxWaitLater)
	defer timer.Stop()
	for ctx.Err() == nil {
		wait, isPlanned := r.beginIfDue(ctx)
		if !isPlanned && len(r.open) == 0 && r.plan.request.Once {
			break
		}
		timer.Reset(min(wait, maxWaitLater)) // the caller may get new targets during a long wait
		select {
		case rep := <-r.reports:
			r.removeIfEnded(rep)
			if rep.hasConn() {
				return rep, true
			}
			if ctx.Err() == nil {
				r.handle(rep)
			}
		case <-timer.C:
		case <-ctx.Done():
		}
	}
	return first, false
}

// beginIfDue begins the attempts that are due, and returns the time until the next one.
func (r *round[C]) beginIfDue(ctx context.Context) (wait time.Duration, isPlanned bool) {
	targets := r.caller.Targets(ctx)
	r.mu.Lock()
	r.refusals.keepOnly(targets)
	r.mu.Unlock()
	for {
		if r.latest != nil && r.latest.isConnected.Load() {
			r.plan.Connected()
		}
		t, at, ok := r.plan.Next(targets)
		if !ok || ctx.Err() != nil {
			return maxWaitLater, false
		}
		wait = max(0, time.Until(at))
		if r.caller.Planned != nil {
			r.caller.Planned(t, wait)
		}
		if wait > 0 {
			return wait, true
		}
		r.begin(ctx, t)
	}
}

func (r *round[C]) begin(ctx context.Context, t Target) {
	ctx, cancel := context.WithCancel(ctx)
	a := &attempt{target: t, began: time.Now(), cancel: cancel}
	a.isOverlapping = slices.ContainsFunc(r.open, a.competesWith)
	r.plan.Begin(t.Address, a.began)
	a.timeouts = r.plan.timeouts(t.Address, r.caller.Overlaps)
	r.latest, r.open = a, append(r.open, a)
	// Owned by the round, which receives its last report. Ends with the attempt.
	go r.try(ctx, a)
	if r.caller.Overlaps {
		// Owned by the round, which waits for it. Ends with the attempt at the latest.
		r.watchers.Go(func() { r.watch(ctx, a) })
	}
}

// Attempt is the argument of Callbacks.Try.
//
// The queue of a busy server looks like a port that stays silent forever. So a late attempt keeps its place in the queue,
// but it counts as failed, and the address is tried again in parallel. Without Callbacks.Overlaps, Try reports the lateness.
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

// attempt is a call of Callbacks.Try.
type attempt struct {
	// Fixed after construction.
	target        Target
	began         time.Time
	isOverlapping bool // an older attempt at this address was open when it began
	timeouts      timeouts
	cancel        context.CancelFunc

	isConnected, isLate, hasAnswer atomic.Bool

	// Owned by the round.
	isCounted  bool // the plan has its failure
	isReplaced bool // another attempt at this address got an answer first
}

func (a *attempt) competesWith(other *attempt) bool {
	return other != a && other.target.Address == a.target.Address
}

// try makes an attempt, and reports its end.
func (r *round[C]) try(ctx context.Context, a *attempt) {
	conn, failure := r.caller.Try(ctx, Attempt{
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
	if r.caller.Connected != nil {
		r.caller.Connected(a.target)
	}
}

func (r *round[C]) reportSilence(ctx context.Context, a *attempt, silence time.Duration, err error) (mayStayOpen bool) {
	// If a name has several addresses, another connection of the same attempt may have an answer.
	isNeeded := !a.isOverlapping && !a.hasAnswer.Load()
	if !isNeeded || silence >= maxQueueTime || r.plan.request.Once {
		return false
	}
	if r.allowsAnother(a) {
		r.reportLate(ctx, a, Failure{NoInfo, err})
	}
	return true
}

// watch reports when an attempt is late: see Callbacks.Overlaps. Until TCP connects, an attempt costs the server nothing, and
// is repeated sooner.
func (r *round[C]) watch(ctx context.Context, a *attempt) {
	first := min(a.timeouts.late, maxWaitLater)
	_ = wait.For(ctx, first+r.caller.LinkTime)
	if a.isConnected.Load() {
		_ = wait.For(ctx, a.timeouts.late-first)
		for ctx.Err() == nil && !r.allowsAnother(a) {
			_ = wait.For(ctx, ParallelDelay)
		}
	}
	if ctx.Err() == nil {
		r.reportLate(ctx, a, Failure{NoAnswer, context.DeadlineExceeded})
	}
}

func (r *round[C]) allowsAnother(a *attempt) bool {
	return r.caller.Pace == nil || r.caller.Pace(a.target).allowsAnother(time.Since(a.began))
}

func (r *round[C]) reportLate(ctx context.Context, a *attempt, f Failure) {
	wasLate := a.isLate.Swap(true)
	if !wasLate {
		r.send(ctx, report[C]{attempt: a, kind: attemptLate, failure: &f})
	}
}

func (r *round[C]) reportAnswer(ctx context.Context, a *attempt) (loginTimeout time.Duration) {
	a.hasAnswer.Store(true)
	if a.isOverlapping || a.isLate.Load() { // otherwise it is the only attempt at its address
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

func (r *round[C]) removeIfEnded(rep report[C]) {
	if rep.kind == attemptEnded {
		r.open = slices.DeleteFunc(r.open, func(a *attempt) bool { return a == rep.attempt })
	}
}

// handle handles a report without a connection.
func (r *round[C]) handle(rep report[C]) {
	switch {
	case rep.isReplaced: // the search has ended it, so its failure shows nothing
	case rep.kind == attemptAnswered:
		r.keepOnly(rep.attempt)
	case rep.kind == attemptEnded:
		r.recordRefusal(rep.target, *rep.failure)
		r.fail(rep.attempt, *rep.failure)
	case !rep.isCounted && !rep.hasAnswer.Load(): // it may have ended, or got an answer, just when it became late
		r.fail(rep.attempt, *rep.failure)
	}
}

// keepOnly makes a the only attempt at its address.
func (r *round[C]) keepOnly(a *attempt) {
	for _, other := range r.open {
		if a.competesWith(other) {
			other.isReplaced = true
			other.cancel()
		}
	}
	a.isCounted = false
	r.plan.resume(a.target.Address, a.began)
}

func (r *round[C]) fail(a *attempt, f Failure) {
	if !a.isCounted {
		a.isCounted = true
		r.plan.Fail(a.target.Address, f.Outcome, time.Now())
	}
	if r.caller.Failed != nil {
		r.caller.Failed(a.target, f)
	}
}

// discardRest waits for the attempts in progress, whose context has ended.
func (r *round[C]) discardRest() {
	for len(r.open) > 0 {
		rep := <-r.reports
		r.removeIfEnded(rep)
		if rep.hasConn() {
			r.caller.Discard(rep.conn)
		}
	}
	r.watchers.Wait()
}

// Refusal returns the latest error of a server that answers but still refuses the login, or nil. Run may be running.
func (s *Search[C]) Refusal() (Target, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	latest := s.refusals.latest()
	return latest.target, latest.err
}

// RecordLogin forgets all refusals, because the caller can use a server.
func (s *Search[C]) RecordLogin() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusals = refusals{}
}

func (s *Search[C]) recordRefusal(t Target, f Failure) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusals.addFailure(t, f, time.Now())
}

// doubtLogins limits the searches for a spare line that run in this process because of a doubt. A paused server puts all
// its clients in doubt at once. Thousands of TLS handshakes would then delay the readers, and so cause further doubts.
// Searches after a loss, and those for Always, do not count here.
var doubtLogins loginSlots

const (
	maxDoubtLogins = 32
	// slotRetry is the mean time between two attempts to get a slot. A channel would need none, but tests in different
	// bubbles of package synctest cannot share one.
	slotRetry = 100 * time.Millisecond
)

type loginSlots struct{ used atomic.Int32 }

// acquire waits for a free slot. It returns false if ctx ends first.
func (l *loginSlots) acquire(ctx context.Context) bool {
	for l.used.Add(1) > maxDoubtLogins {
		l.release()
		select {
		case <-time.After(jitter.Below(2 * slotRetry)):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (l *loginSlots) release() { l.used.Add(-1) }
