package client

import (
	"context"
	"net"
	"os"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/base/humantime"
	"vigil/internal/testenv"
)

// When a host is back, the client connects with the next new SYN, and does not wait until the kernel repeats an old
// one.
func TestReconnectsSoonWhenTheHostIsBack(t *testing.T) {
	testenv.NeedAll(t)
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.peer.start()
		var gone, most, under atomic.Int64
		cfg := r.config(Config{})
		cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
			most.Store(max(most.Load(), under.Add(1)))
			defer under.Add(-1)
			if gone.Load() == 2 { // no answer to ARP either
				return nil, &net.OpError{Op: "dial", Err: os.NewSyscallError("connect", syscall.EHOSTUNREACH)}
			}
			for gone.Load() != 0 { // as a kernel: a SYN now, after 1 s, after 3 s
				if err := pause(ctx, time.Second); err != nil {
					return nil, err
				}
			}
			return r.net.DialContext(ctx, network, address)
		}
		cl, err := Connect(t.Context(), address, cfg)
		if err != nil {
			t.Fatal(err)
		}
		r.client = cl
		for i := range 20 {
			time.Sleep(time.Minute)
			gone.Store(1 + int64(i%2))
			r.net.Vanish(address)
			time.Sleep(30*time.Second + time.Duration(i)*77*time.Millisecond)
			gone.Store(0)
			r.peer.start()
			back := time.Now()
			for cl.Status().State != connection.StateConnected {
				time.Sleep(time.Millisecond)
			}
			if d := r.last(connection.EventResumed).DeafTo.Sub(back); d > dialAgain {
				t.Errorf("found %v after it came back, want at most %v", d, dialAgain)
			}
		}
		if n := most.Load(); n > maxDials {
			t.Errorf("%d dials at once", n)
		}
		r.end()
	})
}

// Connections of parallel dials that are not needed are closed.
func TestLateDialsAreClosed(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.peer.start()
		r.net.Cut(address)
		time.AfterFunc(time.Second, func() { r.net.Heal(address) })
		r.connect(Config{})
		open := 0
		time.Sleep(time.Second)
		for i := range r.peer.count() {
			c := r.peer.conn(i)
			c.mu.Lock()
			if len(c.ops) > 0 {
				open++
			}
			c.mu.Unlock()
		}
		if open != 1 {
			t.Errorf("%d connections were greeted, want one", open)
		}
		r.end()
	})
}

// pause waits for d, or until ctx ends.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// The default Dial must connect within DefaultAttemptTimeout, even if AttemptTimeout is longer. The error names the
// limit that was exceeded.
func TestDialTimeoutIsNamed(t *testing.T) {
	silent := func(ctx context.Context, _ string, _ *dialSockets) (net.Conn, error) {
		<-ctx.Done()
		return nil, ctx.Err()
	}
	for attempt, want := range map[time.Duration]time.Duration{0: DefaultAttemptTimeout, time.Minute: DefaultAttemptTimeout, time.Second: time.Second} {
		synctest.Test(t, func(t *testing.T) {
			began := time.Now()
			cl := newClient([]server{{address: "127.0.0.1:4222"}}, Config{AttemptTimeout: attempt}.withDefaults())
			defer cl.finishClosing()
			cl.dialer.connect = silent
			_, err := cl.connectFirst(t.Context())
			text := "the address does not answer within " + humantime.Text(want)
			if took := time.Since(began); err == nil || !strings.HasSuffix(err.Error(), text) || took != want {
				t.Errorf("AttemptTimeout %v: %v after %v, want %q", attempt, err, took, text)
			}
		})
	}
}
