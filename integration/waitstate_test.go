package integration_test

import (
	"context"
	"sync"
	"testing"

	"vigil/internal/testsupport/testenv"
)

// patience is how long a test waits for an event before it fails. That is far longer than any machine needs.
const patience = testenv.Patience

// state is data with a lock, and goroutines can wait for its changes. The zero value is ready.
type state struct {
	mu      sync.Mutex
	changed chan struct{} // guarded by mu; nil if no goroutine waits
}

// update calls f with the lock held, and wakes the waiting goroutines.
func (s *state) update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// read calls f with the lock held.
func (s *state) read(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// wait waits until met returns true. It calls met with the lock held. It returns false if ctx ends first.
func (s *state) wait(ctx context.Context, met func() bool) bool {
	for {
		s.mu.Lock()
		ok := met()
		if !ok && s.changed == nil {
			s.changed = make(chan struct{})
		}
		changed := s.changed
		s.mu.Unlock()
		if ok {
			return true
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return false
		}
	}
}

// reached is like wait, for up to patience.
func (s *state) reached(t *testing.T, met func() bool) bool {
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	return s.wait(ctx, met)
}
