package rig

import (
	"context"
	"sync"
	"testing"

	"vigil/internal/testenv"
)

// State is data with a lock, and goroutines can wait for its changes. The zero value is ready.
type State struct {
	mu      sync.Mutex
	changed chan struct{} // guarded by mu; nil if no goroutine waits
}

// Update calls f with the lock held, and wakes the waiting goroutines.
func (s *State) Update(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
	if s.changed != nil {
		close(s.changed)
		s.changed = nil
	}
}

// View calls f with the lock held.
func (s *State) View(f func()) {
	s.mu.Lock()
	defer s.mu.Unlock()
	f()
}

// Wait waits until met returns true. It calls met with the lock held. It returns false if ctx ends first.
func (s *State) Wait(ctx context.Context, met func() bool) bool {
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

// Reached is like Wait, for up to testenv.Patience.
func (s *State) Reached(t *testing.T, met func() bool) bool {
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	return s.Wait(ctx, met)
}
