package guard

import (
	"context"
	"errors"
	"fmt"
	"sync"
	"time"

	"vigil/connection"
	"vigil/guard/internal/transport"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

const (
	// A parallel attempt starts later by the time that the previous one needs to cross the link.
	// That is two round trips until the INFO arrives, up to six for a login with TLS and a
	// WebSocket, and one to close the connection.
	infoRoundTrips  = 2
	loginRoundTrips = 6
	closeRoundTrips = 1
	// maxLoginAge is how long a successful trial login is reused for its address. An attempt makes
	// two connections: that login, and one for nats.go. A load balancer may pass every second one
	// to the dead server.
	maxLoginAge = 3 * time.Second
)

// loginSearch looks for a server that accepts the program's login, and so can replace a stale
// connection.
type loginSearch struct {
	// Fixed after construction.
	*search.Search[*candidate]
	guard *guard
	old   *transport.Conn

	mu sync.Mutex

	// Guarded by mu.
	loggedIn map[string]time.Time // the last login that worked, by address
}

func newLoginSearch(g *guard, r search.Request, old *transport.Conn) *loginSearch {
	s := &loginSearch{guard: g, old: old, loggedIn: make(map[string]time.Time)}
	const roundTrips = loginRoundTrips + closeRoundTrips + infoRoundTrips
	s.Search = search.New(context.Background(), r, search.Host[*candidate]{
		Timing:   search.ProbeTiming(roundTrips * old.IdleRTT()),
		Overlaps: true,
		Pace:     s.pace,
		Targets:  func(ctx context.Context) []search.Target { return g.targets(ctx, old) },
		Try:      s.try,
		Discard:  (*candidate).close,
		Failed:   s.failed,
		Planned: func(t search.Target, wait time.Duration) {
			if wait == 0 {
				g.beginAttempt(eventName(t.Address))
			}
		},
	})
	return s
}

func (s *loginSearch) pace(t search.Target) search.Pace {
	s.guard.mu.Lock()
	defer s.guard.mu.Unlock()
	isOld := t.Address == s.old.Address() || t.Address == addressOf(s.old)
	if !isOld {
		return search.NormalPace
	}
	return s.guard.driver.machine.Pace()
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
	if err != nil {
		return nil, &search.Failure{Outcome: search.NotListening, Err: err}
	}
	return next, nil
}

// logIn makes a trial login, and records its result.
func (s *loginSearch) logIn(ctx context.Context, t search.Attempt) (*candidate, *search.Failure) {
	trial := &trialLogin{
		guard:    s.guard,
		dial:     recordingFor(s.old, s.guard.dialForSearch),
		target:   t,
		rtt:      s.old.IdleRTT(),
		onAnswer: s.RecordAnswer,
	}
	found, err := trial.run(ctx)
	if liveness.IsConnectionLimit(err) && ctx.Err() == nil {
		s.guard.yieldExtra() // the next round finds its place free
	}
	if err != nil {
		return nil, failedLogin(err, trial.hasAnswer.Load())
	}
	s.RecordLogin()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.loggedIn[t.Address] = time.Now()
	return found, nil
}

// failedLogin returns the failure for err. wasAnswered is true if the server has sent data.
func failedLogin(err error, wasAnswered bool) *search.Failure {
	if wasAnswered {
		return &search.Failure{Outcome: search.Rejected, Err: err}
	}
	return &search.Failure{Outcome: search.NotListening, Err: err}
}

// failed records the reason for the next EventRetrying. A refused login is a more useful one than a
// silent address.
func (s *loginSearch) failed(t search.Target, f search.Failure) {
	err := f.Err
	refusing, refusal := s.Refusal()
	switch {
	case refusal != nil:
		err = fmt.Errorf("guard: log in at %s: %w", eventName(refusing.Address), refusal)
	case errors.Is(err, context.DeadlineExceeded): // of the search, or of the program's dialer
		server := eventName(t.Address)
		err = &connection.Loss{Cause: connection.CauseTimeout, Server: server, At: time.Now()}
	}
	s.guard.attemptFailed(err)
}
