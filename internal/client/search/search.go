package search

import (
	"context"
	"math/rand/v2"
	"slices"
	"sync"
	"time"
)

// Host has the parts of a search that differ between the clients, the guard and the proxy. C is a connection.
type Host[C any] struct {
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
	host   Host[C]
	ctx    context.Context
	cancel context.CancelFunc

	// Owned by Run, until it has a result.
	plan    *Plan
	foundAt *Target // of the last result

	mu       sync.Mutex
	refusals refusals // guarded by mu
}

// New prepares a search, which ends with ctx or Stop.
func New[C any](ctx context.Context, r Request, h Host[C]) *Search[C] {
	s := &Search[C]{host: h, plan: NewPlan(r, h.Timing, time.Now(), rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())))}
	s.ctx, s.cancel = context.WithCancel(ctx)
	return s
}

// Stop ends the search. It does not wait for Run, which may still have a result.
func (s *Search[C]) Stop() { s.cancel() }

// Find is Run for a host whose attempts end quickly with their context. It returns the zero C without a result.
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

// Refusal returns the latest error of a server that answers but still refuses the login, or nil. Run may be running.
func (s *Search[C]) Refusal() (Target, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	latest := s.refusals.latest()
	return latest.target, latest.err
}

// IsRefused reports whether servers answer, but no login works. After RecordAnswer, a login that hangs counts, too.
func (s *Search[C]) IsRefused(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.refusals.isRefused(now)
}

// RecordAnswer is for a Try that has got a server's first data. If the login then works, it must call RecordLogin.
func (s *Search[C]) RecordAnswer() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusals.answeredAt = time.Now()
}

// RecordLogin forgets all refusals, because the host can use a server.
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
		timer.Reset(min(wait, maxWaitLater)) // the host may get new targets during a long wait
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
	targets := r.host.Targets(ctx)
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
		if r.host.Planned != nil {
			r.host.Planned(t, wait)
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
	a.isExtra = slices.ContainsFunc(r.open, a.competesWith)
	r.plan.Begin(t.Address, a.began)
	a.timeouts = r.plan.timeouts(t.Address, r.host.Overlaps)
	r.latest, r.open = a, append(r.open, a)
	// Owned by the round, which receives its last report. Ends with the attempt.
	go r.try(ctx, a)
	if r.host.Overlaps {
		r.watchers.Add(1) // the guard must build with Go 1.23, which lacks WaitGroup.Go
		// Owned by the round, which waits for it. Ends with the attempt at the latest.
		go func() {
			defer r.watchers.Done()
			r.watch(ctx, a)
		}()
	}
}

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
	if r.host.Failed != nil {
		r.host.Failed(a.target, f)
	}
}

// discardRest waits for the attempts in progress, whose context has ended.
func (r *round[C]) discardRest() {
	for len(r.open) > 0 {
		rep := <-r.reports
		r.removeIfEnded(rep)
		if rep.hasConn() {
			r.host.Discard(rep.conn)
		}
	}
	r.watchers.Wait()
}
