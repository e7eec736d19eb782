package search

import (
	"context"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"
)

// Host has the parts of a search that differ between the clients, the guard and the proxy. C is a connection.
type Host[C any] struct {
	Timing
	// Overlaps is for a Try that cannot see whether it makes progress. A late attempt then counts as failed, so that its
	// address is tried again. But it continues, and its answer still counts.
	Overlaps bool

	// Targets returns the servers, the best first. It is called before each attempt.
	Targets func(ctx context.Context) []Target
	// Try makes an attempt, until ctx ends. Several calls run at the same time. The failure is nil if it has worked.
	Try func(ctx context.Context, a Attempt) (C, *Failure)
	// Discard closes a connection that is not needed.
	Discard func(C)
	// Planned, if set, gets the next attempt, perhaps several times. With a wait of 0, the attempt begins now.
	Planned func(t Target, wait time.Duration)
	// Failed, if set, gets each failure. That of a late attempt has the error context.DeadlineExceeded.
	Failed func(t Target, f Failure)
}

// Attempt is the argument of Host.Try.
type Attempt struct {
	Target
	Busy      int    // as Plan.BusyAttempts
	Connected func() // call it when TCP has connected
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
	r := round[C]{Search: s, results: make(chan result[C])}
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
	results chan result[C]
	running int
	latest  *attempt // nil before the first one
}

type attempt struct {
	target      Target
	isConnected atomic.Bool
	isCounted   bool // the plan has its failure
}

type result[C any] struct {
	*attempt
	conn    C
	failure *Failure
	isFinal bool // false for a late attempt that continues
}

func (r *round[C]) awaitFirst(ctx context.Context) (first result[C], ok bool) {
	timer := time.NewTimer(maxWaitLater)
	defer timer.Stop()
	for ctx.Err() == nil {
		wait, isPlanned := r.beginIfDue(ctx)
		if !isPlanned && r.running == 0 && r.plan.request.Once {
			break
		}
		timer.Reset(min(wait, maxWaitLater)) // the host may get new targets during a long wait
		select {
		case res := <-r.results:
			if res.isFinal {
				r.running--
			}
			if res.failure == nil {
				return res, true
			}
			if ctx.Err() == nil {
				r.fail(res)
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
	a := &attempt{target: t}
	r.plan.Begin(t.Address, time.Now())
	r.latest, r.running = a, r.running+1
	busy, lateAfter := r.plan.BusyAttempts(t.Address), r.plan.LateAfter(t.Address)
	// Owned by the round, which receives its result. Ends with the attempt.
	go func() {
		if r.host.Overlaps {
			defer time.AfterFunc(lateAfter, func() { r.reportLate(ctx, a) }).Stop()
		}
		conn, failure := r.host.Try(ctx, Attempt{Target: t, Busy: busy, Connected: func() { a.isConnected.Store(true) }})
		r.results <- result[C]{attempt: a, conn: conn, failure: failure, isFinal: true}
	}()
}

func (r *round[C]) reportLate(ctx context.Context, a *attempt) {
	select {
	case r.results <- result[C]{attempt: a, failure: &Failure{NoAnswer, context.DeadlineExceeded}}:
	case <-ctx.Done():
	}
}

func (r *round[C]) fail(res result[C]) {
	if res.isCounted && !res.isFinal { // the attempt ended just when it became late
		return
	}
	if !res.isCounted {
		res.isCounted = true
		r.plan.Fail(res.target.Address, res.failure.Outcome, time.Now())
	}
	if res.isFinal {
		r.recordRefusal(res.target, *res.failure)
	}
	if r.host.Failed != nil {
		r.host.Failed(res.target, *res.failure)
	}
}

// discardRest waits for the attempts in progress, whose context has ended.
func (r *round[C]) discardRest() {
	for r.running > 0 {
		res := <-r.results
		if res.isFinal {
			r.running--
		}
		if res.failure == nil {
			r.host.Discard(res.conn)
		}
	}
}
