package client

import (
	"context"
	"sync"
	"time"

	"golang.org/x/sync/semaphore"
)

const (
	// maxAttemptsAtServer is how many clients of a process may log in at one server at a time. That many TLS handshakes
	// need about 0.3 s of CPU time, so each ends well within its timeout.
	maxAttemptsAtServer = 256
	// maxSlotTime keeps attempts that hang from blocking the other clients.
	maxSlotTime = DefaultAttemptTimeout
)

// processSlots is shared by all clients that use the default dialer.
var processSlots attemptSlots

// attemptSlots limits the attempts in progress for each server. The zero value is ready to use.
//
// Thousands of clients in one process lose their server at the same moment. Without a limit, each attempt would get too
// little CPU time, open further sockets, time out, and begin again.
type attemptSlots struct {
	mu      sync.Mutex
	servers map[string]*serverSlots // by address; guarded by mu
}

type serverSlots struct {
	// used is no channel, because tests in different bubbles of package synctest cannot share one.
	used  *semaphore.Weighted
	users int // attempts that have a slot or wait for one; guarded by attemptSlots.mu
}

// acquire waits until address has a free slot, or ctx ends. In both cases, call release after the attempt.
func (a *attemptSlots) acquire(ctx context.Context, address string) (release func()) {
	s := a.join(address)
	if err := s.used.Acquire(ctx, 1); err != nil {
		return func() { a.leave(address) }
	}
	free := sync.OnceFunc(func() { s.used.Release(1) })
	timer := time.AfterFunc(maxSlotTime, free)
	return func() {
		timer.Stop()
		free()
		a.leave(address)
	}
}

func (a *attemptSlots) join(address string) *serverSlots {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.servers == nil {
		a.servers = make(map[string]*serverSlots)
	}
	s := a.servers[address]
	if s == nil {
		s = &serverSlots{used: semaphore.NewWeighted(maxAttemptsAtServer)}
		a.servers[address] = s
	}
	s.users++
	return s
}

func (a *attemptSlots) leave(address string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s := a.servers[address]
	s.users--
	if s.users == 0 {
		delete(a.servers, address)
	}
}
