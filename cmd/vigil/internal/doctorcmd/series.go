package doctorcmd

import (
	"context"
	"errors"
	"sync"
	"time"

	"vigil/internal/doctor"
)

// maxTimeouts limits a series, so that overloaded servers cannot delay the report without end.
const maxTimeouts = 4

var errSeriesTooLong = errors.New("its earlier answers have used up the time; pass a longer --timeout")

// series is the context for requests that follow each other: a server beyond a leaf connection needs up to 35.
// It ends after a timeout without an answer, or after maxTimeouts. Goroutines can use it at the same time.
type series struct {
	context.Context
	timeout time.Duration

	mu sync.Mutex

	// Guarded by mu.
	deadline time.Time
	timer    *time.Timer
}

// seriesKey finds the series in a context that was derived from it.
type seriesKey struct{}

// runSeries runs f with a series. Only the answers that pass through countAnswers extend it.
func runSeries(ctx context.Context, timeout time.Duration, f func(context.Context)) {
	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	defer plainTimer(maxTimeouts*timeout, func() { cancel(errSeriesTooLong) })()
	s := &series{Context: ctx, timeout: timeout, deadline: time.Now().Add(timeout)}
	s.timer = time.AfterFunc(timeout, func() { cancel(context.DeadlineExceeded) })
	defer s.timer.Stop()
	f(context.WithValue(s, seriesKey{}, s))
}

// Deadline returns the end if no more answer arrives. A request that a server may not serve waits for only a part of that time.
func (s *series) Deadline() (time.Time, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.deadline, true
}

func (s *series) extend() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.deadline = time.Now().Add(s.timeout)
	s.timer.Reset(s.timeout)
}

// countAnswers returns an Ask whose answers extend the series of their request.
func countAnswers(ask doctor.Ask) doctor.Ask {
	return func(ctx context.Context, m doctor.Message) ([][]byte, error) {
		answers, err := ask(ctx, m)
		if s, ok := ctx.Value(seriesKey{}).(*series); ok && len(answers) > 0 {
			s.extend()
		}
		return answers, err
	}
}
