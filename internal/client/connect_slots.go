package client

import (
	"context"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/semaphore"

	"vigil/internal/client/search"
)

// An attempt that hangs needs no CPU time, so it loses its slot after one of these times.
const (
	maxSlotTime = DefaultAttemptTimeout
	// silentSlotTime applies if no attempt has connected for maxSlotTime. One late dial shows nothing: this process may be busy.
	silentSlotTime = search.ParallelDelay
)

// slotsPerServer returns how many clients of this process may log in at one server at a time. The number grows with the
// CPUs, because each TLS handshake must end within its timeout.
func slotsPerServer() int64 { return 128 * int64(max(2, runtime.GOMAXPROCS(0))) }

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

	connectedAt atomic.Int64 // when TCP has last connected, in Unix nanoseconds
}

func (s *serverSlots) recordConnected() { s.connectedAt.Store(time.Now().UnixNano()) }

func (s *serverSlots) isSilent() bool {
	return time.Since(time.Unix(0, s.connectedAt.Load())) > maxSlotTime
}

// acquire waits until address has a free slot, or ctx ends. In both cases, call connected when TCP has connected, and
// release after the attempt.
func (a *attemptSlots) acquire(ctx context.Context, address string) (connected, release func()) {
	s := a.join(address)
	if err := s.used.Acquire(ctx, 1); err != nil {
		return func() {}, func() { a.leave(address) }
	}
	free := sync.OnceFunc(func() { s.used.Release(1) })
	late := time.AfterFunc(maxSlotTime, free)
	silent := time.AfterFunc(silentSlotTime, func() {
		if s.isSilent() {
			free()
		}
	})
	return s.recordConnected, func() {
		late.Stop()
		silent.Stop()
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
		s = &serverSlots{used: semaphore.NewWeighted(slotsPerServer())}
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
