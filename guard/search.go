package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
	"vigil/internal/client/standby"
)

const (
	// The time in which the packets of an attempt cross the link does not count. That is two round trips until the INFO
	// arrives, up to six for a login with TLS and a WebSocket, and one to close the connection.
	infoRoundTrips, loginRoundTrips, closeRoundTrips = 2, 6, 1
	// maxLoginAge is how long a trial login counts for its address. A load balancer may pass every second connection to the
	// dead server, so an attempt cannot always need two that work.
	maxLoginAge = 3 * time.Second
	// maxLoginBackoff limits the wait between two rounds of refused logins, which is a quarter of the search's age.
	maxLoginBackoff = 5 * time.Second
	// answerMemory is how long a server counts as answering. It covers a round with ten silent addresses, and the backoff.
	answerMemory = 30 * time.Second
)

// loginSearch looks for a server that accepts the program's login, and so can replace a stale connection.
type loginSearch struct {
	// Fixed after construction.
	guard *guard
	old   *conn
	began time.Time

	mu sync.Mutex

	// Guarded by mu.
	loggedIn map[string]time.Time // the last login that worked, by address
	answered time.Time            // when a server last sent data in a login; zero after a login has worked
	refusal  error                // why the last login at a server that answers has failed; nil after a login has worked
}

func newLoginSearch(old *conn) *loginSearch {
	return &loginSearch{guard: old.guard, old: old, began: time.Now(), loggedIn: make(map[string]time.Time)}
}

// steps returns the search in the form that package standby runs.
func (s *loginSearch) steps() standby.Search {
	return standby.Search{
		Targets: func(ctx context.Context) []standby.Target { return s.guard.targets(ctx, s.old) },
		Begin: func(t standby.Target) time.Duration {
			s.guard.emitRetrying(eventName(t.Address))
			return (loginRoundTrips + closeRoundTrips + infoRoundTrips) * s.old.idleRTT()
		},
		Try: s.try, Failed: s.failed, Backoff: s.backoff,
	}
}

// try logs in at a server. If that works, it makes the connection for nats.go.
func (s *loginSearch) try(ctx context.Context, t standby.Target) (*standby.Candidate, error) {
	ctx, cancel := context.WithTimeout(ctx, standby.MaxSearch)
	defer cancel()
	if s.guard.clientSpeaksFirst(t.URL) {
		return s.logIn(ctx, t)
	}
	s.mu.Lock()
	isProved := time.Since(s.loggedIn[t.Address]) < maxLoginAge
	s.mu.Unlock()
	if isExtra := s.guard.parent != nil; !isProved && !isExtra { // an extra connection never reconnects
		if _, err := s.logIn(ctx, t); err != nil {
			return nil, err
		}
	}
	return s.guard.awaitInfo(ctx, t)
}

// logIn makes a trial login, and records its result.
func (s *loginSearch) logIn(ctx context.Context, t standby.Target) (*standby.Candidate, error) {
	trial := &trialLogin{guard: s.guard, target: t, rtt: s.old.idleRTT(), onAnswer: func() {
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
	return found, err
}

// failed records the reason for the next EventRetrying. A refused login is a more useful one than a silent address.
func (s *loginSearch) failed(t standby.Target, err error) {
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

func (s *loginSearch) backoff(now time.Time) time.Duration {
	if s.recentRefusal(now) == nil {
		return 0
	}
	return min(now.Sub(s.began)/4, maxLoginBackoff)
}

// mustKeep reports whether servers answer, but no login works. The program might then never get another connection.
func (s *loginSearch) mustKeep(now time.Time) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.guard.parent == nil && now.Sub(s.answered) < answerMemory
}
