package client

import (
	"context"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"vigil/internal/client/liveness"
)

// dialSockets has the sockets of the dials to one address, so that a timeout can ask the kernel whether TCP has connected.
//
// The dial itself may return much later. In a program that keeps all CPUs busy, a goroutine whose socket is ready can wait
// for seconds, while those whose timers fire go ahead.
type dialSockets struct {
	mu   sync.Mutex
	list []syscall.RawConn // guarded by mu
}

// dialFunc opens a network connection. If it knows the socket, it adds it to s.
type dialFunc func(ctx context.Context, address string, s *dialSockets) (net.Conn, error)

// dialTCP is the dialFunc without Config.Dial.
func dialTCP(ctx context.Context, address string, s *dialSockets) (net.Conn, error) {
	d := net.Dialer{KeepAlive: -1, Control: s.add}
	return d.DialContext(ctx, "tcp", address)
}

func (s *dialSockets) add(_, _ string, socket syscall.RawConn) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.list = append(s.list, socket)
	return nil
}

func (s *dialSockets) isAnyConnected() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.list, liveness.IsConnected)
}

// withDialTimeout returns a context that ends with the cause errOverdue after this process has run for timeout, unless one
// of the sockets is connected. Call stop when the context is no longer needed.
//
// A pause of the process does not count: the function counts the ticks of a ticker, which drops those that it misses.
func withDialTimeout(parent context.Context, timeout time.Duration, s *dialSockets) (ctx context.Context, stop func()) {
	const ticks = 8
	ctx, cancel := context.WithCancelCause(parent)
	ended := make(chan struct{})
	// Owned by the caller. Ends with ctx, at the latest when stop is called, which waits for it.
	go func() {
		defer close(ended)
		tick := time.NewTicker(timeout / ticks)
		defer tick.Stop()
		for ticked := 0; ticked < ticks || s.isAnyConnected(); ticked++ {
			select {
			case <-tick.C:
			case <-ctx.Done():
				return
			}
		}
		cancel(errOverdue)
	}()
	return ctx, func() { cancel(nil); <-ended }
}
