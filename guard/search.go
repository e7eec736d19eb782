package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

const (
	// The time in which the packets of an attempt cross the link does not count. That is two round trips until the INFO
	// arrives, up to six for a login with TLS and a WebSocket, and one to close the connection.
	infoRoundTrips, loginRoundTrips, closeRoundTrips = 2, 6, 1
	// maxLoginAge is how long a trial login counts for its address. A load balancer may pass every second connection to the
	// dead server, so an attempt cannot always need two that work.
	maxLoginAge = 3 * time.Second
	// answerMemory is how long a server counts as answering. It covers a round with ten silent addresses, and the backoff.
	answerMemory = 30 * time.Second
)

// loginSearch looks for a server that accepts the program's login, and so can replace a stale connection.
type loginSearch struct {
	// Fixed after construction.
	*search.Search[*candidate]
	guard *guard
	old   *conn

	mu sync.Mutex

	// Guarded by mu.
	loggedIn map[string]time.Time // the last login that worked, by address
	answered time.Time            // when a server last sent data in a login; zero after a login has worked
	refusal  error                // why the last login at a server that answers has failed; nil after a login has worked
}

func newLoginSearch(r search.Request, old *conn) *loginSearch {
	g := old.guard
	s := &loginSearch{guard: g, old: old, loggedIn: make(map[string]time.Time)}
	s.Search = search.New(context.Background(), r, search.Host[*candidate]{
		Timing: search.ProbeTiming((loginRoundTrips + closeRoundTrips + infoRoundTrips) * old.idleRTT()), Overlaps: true,
		Targets: func(ctx context.Context) []search.Target { return g.targets(ctx, old) },
		Try:     s.try, Discard: (*candidate).close, Failed: s.failed,
		Planned: func(t search.Target, wait time.Duration) {
			if wait == 0 {
				g.emitRetrying(eventName(t.Address))
			}
		},
	})
	return s
}

// failureOf returns the result of an attempt, or nil if err is. wasAnswered is true if the server has sent data.
func failureOf(err error, wasAnswered bool) *search.Failure {
	switch {
	case err == nil:
		return nil
	case wasAnswered:
		return &search.Failure{Outcome: search.Rejected, Err: err}
	}
	return &search.Failure{Outcome: search.NotListening, Err: err}
}

// try logs in at a server. If that works, it makes the connection for nats.go.
func (s *loginSearch) try(ctx context.Context, t search.Attempt) (*candidate, *search.Failure) {
	ctx, cancel := context.WithTimeout(ctx, lines.MaxSearch)
	defer cancel()
	if s.guard.clientSpeaksFirst(t.URL) {
		return s.logIn(ctx, t)
	}
	s.mu.Lock()
	isProved := time.Since(s.loggedIn[t.Address]) < maxLoginAge
	s.mu.Unlock()
	if !isProved {
		if _, failure := s.logIn(ctx, t); failure != nil {
			return nil, failure
		}
	}
	next, err := awaitInfo(ctx, s.guard.dialForSearch, t)
	return next, failureOf(err, false)
}

// logIn makes a trial login, and records its result.
func (s *loginSearch) logIn(ctx context.Context, t search.Attempt) (*candidate, *search.Failure) {
	trial := &trialLogin{guard: s.guard, dial: s.guard.dialForSearch, target: t, rtt: s.old.idleRTT(), onAnswer: func() {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.answered = time.Now()
	}}
	found, err := trial.run(ctx)
	if liveness.IsConnectionLimit(err) && ctx.Err() == nil {
		s.guard.yieldSecondLine() // the next round finds its place free
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	switch {
	case err == nil:
		s.loggedIn[t.Address], s.answered, s.refusal = time.Now(), time.Time{}, nil
	case trial.hasAnswer.Load() && !errors.Is(err, context.Canceled):
		s.refusal = fmt.Errorf("guard: log in at %s: %w", eventName(t.Address), err)
	}
	return found, failureOf(err, trial.hasAnswer.Load())
}

// failed records the reason for the next EventRetrying. A refused login is a more useful one than a silent address.
func (s *loginSearch) failed(t search.Target, f search.Failure) {
	err := f.Err
	if refusal := s.recentRefusal(time.Now()); refusal != nil {
		err = refusal
	} else if errors.Is(err, context.DeadlineExceeded) { // the timeout of the search, or of the program's dialer
		err = &connection.Loss{Cause: connection.CauseTimeout, Server: eventName(t.Address), At: time.Now()}
	}
	s.guard.attemptFailed(err)
}

func (s *loginSearch) recentRefusal(now time.Time) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if now.Sub(s.answered) >= answerMemory {
		return nil
	}
	return s.refusal
}

// isRefused is lines.Facts.IsRefused. A login that hangs counts, too.
func (s *loginSearch) isRefused(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return now.Sub(s.answered) < answerMemory
}
