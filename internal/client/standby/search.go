package standby

import (
	"context"
	"math/rand/v2"
	"net"
	"sync/atomic"
	"time"

	"vigil/internal/client/liveness"
	"vigil/internal/wait"
)

// Candidate is a server that has answered on a new connection.
type Candidate struct {
	Target
	ID       liveness.ServerID
	Answered time.Time

	Conn net.Conn // the new connection; nil if it is closed already
	Info []byte   // what the server has sent on Conn
}

// maxCandidateAge is how long a candidate can be used. Servers soon close connections on which no client logs in.
const maxCandidateAge = time.Second

// IsFresh reports whether the candidate can still be used.
func (c *Candidate) IsFresh(now time.Time) bool { return now.Sub(c.Answered) < maxCandidateAge }

// Close closes the candidate's connection.
func (c *Candidate) Close() {
	if c.Conn != nil {
		c.Conn.Close()
	}
}

const (
	// FirstTimeout is how long a search waits for an attempt before it starts the next one. Every round doubles it, up
	// to lastTimeout. With MaxSearch, that limits the open attempts to about five for each address.
	FirstTimeout, lastTimeout = 500 * time.Millisecond, 2 * time.Second
	// Before each attempt, a search waits for a random time of up to timeout/pauseDivisor, because all clients of a
	// paused server may search at the same time.
	pauseDivisor = 25
)

// Search finds a server that answers. Its functions are called from several goroutines.
type Search struct {
	// Targets returns the addresses in the order in which to try them. It is called for each round.
	Targets func(ctx context.Context) []Target
	// Try connects to a server and checks that it can be used, until ctx ends.
	Try func(ctx context.Context, t Target) (*Candidate, error)
	// Begin is called before each attempt. It returns how long the attempt's packets need to cross the link. That time
	// does not count for its timeout.
	Begin func(t Target) time.Duration
	// Failed gets the error of an attempt. With context.DeadlineExceeded, the attempt may still continue.
	Failed func(t Target, err error)
	// AtOnce omits the random wait before the first attempt.
	AtOnce bool
	// Backoff, if set, returns an additional wait after a round.
	Backoff func(now time.Time) time.Duration
}

// Start tries one server after another until one answers or ctx ends. It sends that server to the returned channel. An
// attempt that is late continues during the next ones, so its answer still counts.
func (s Search) Start(ctx context.Context) <-chan *Candidate {
	found := make(chan *Candidate)
	ctx, endSearch := context.WithCancel(ctx)
	var hasAnswer atomic.Bool
	try := func(t Target) {
		next, err := s.Try(ctx, t)
		switch {
		case err != nil && ctx.Err() == nil:
			s.Failed(t, err)
		case err != nil:
		case hasAnswer.Swap(true):
			next.Close()
		default:
			defer endSearch()
			select {
			case found <- next:
			case <-ctx.Done():
				next.Close()
			}
		}
	}
	// Owned by the caller. Ends when ctx does, or when a server has answered. So do the goroutines of the attempts.
	go func() {
		defer endSearch()
		mustPause := !s.AtOnce
		for timeout := FirstTimeout; ctx.Err() == nil; timeout = min(2*timeout, lastTimeout) {
			for _, t := range s.Targets(ctx) {
				if mustPause {
					_ = wait.For(ctx, rand.N(timeout/pauseDivisor))
				}
				if ctx.Err() != nil {
					return
				}
				mustPause = true
				linkTime := s.Begin(t)
				ended := make(chan struct{})
				go func() { // see above
					defer close(ended)
					try(t)
				}()
				select {
				case <-ended:
				case <-ctx.Done():
				case <-time.After(timeout + linkTime):
					s.Failed(t, context.DeadlineExceeded)
				}
			}
			_ = wait.For(ctx, timeout/5+rand.N(timeout/5)) // if all servers refuse connections at once, the loop must not spin
			if s.Backoff != nil {
				_ = wait.For(ctx, s.Backoff(time.Now()))
			}
		}
	}()
	return found
}
