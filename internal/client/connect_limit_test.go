package client

import (
	"context"
	"io"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"vigil/connection"
	"vigil/internal/failover/search"
)

// queuedConn delays the server's first answers, as the queue of a busy server does.
type queuedConn struct {
	net.Conn
	delays []time.Duration // one for each Read
	open   context.Context
	cancel context.CancelFunc
}

func newQueuedConn(nc net.Conn, delays []time.Duration) *queuedConn {
	c := &queuedConn{Conn: nc, delays: delays}
	c.open, c.cancel = context.WithCancel(context.Background())
	return c
}

func (c *queuedConn) Read(p []byte) (int, error) {
	if len(c.delays) > 0 {
		if err := pause(c.open, c.delays[0]); err != nil {
			return 0, io.EOF
		}
		c.delays = c.delays[1:]
	}
	return c.Conn.Read(p)
}

func (c *queuedConn) Close() error {
	c.cancel()
	return c.Conn.Close()
}

func TestReconnectToLateServer(t *testing.T) {
	const s = time.Second
	type delays = []time.Duration // of INFO, the login's PONG, and the subscriptions' PONG
	var refused delays
	prompt, silent := delays{0}, delays{time.Hour}
	for _, tc := range []struct {
		name  string
		dials []delays // all that the client may make
		want  time.Duration
	}{
		{"a crowd after a restart", []delays{refused, {3 * s, 10 * s, 10 * s}}, 23 * s},
		{"a long queue", []delays{{7 * s, 10 * s}, silent, silent}, 17 * s},
		{"a dead server behind a load balancer", []delays{silent, prompt}, 2 * s},
		{"a port that is silent for long", append(slices.Repeat([]delays{silent}, 8), prompt), 30 * s},
		{"a queue after a silent port", append(slices.Repeat([]delays{silent}, 5), delays{5 * s}, silent), 23 * s},
		{"a login that hangs", []delays{{0, time.Hour}, prompt}, 2 * s},
		{"a login that hangs after a late INFO", []delays{{3*s - time.Millisecond, time.Hour}, silent, prompt}, 18 * s},
		{"a slow login after a restart", []delays{refused, {0, 14 * s}}, 14 * s},
		{"slow subscriptions after a restart", []delays{refused, {0, 0, 14 * s}}, 14 * s},
		{"a login that hangs after a restart", []delays{refused, {0, time.Hour}, prompt}, 15 * s},
		{"subscriptions that hang after a restart", []delays{refused, {0, 0, time.Hour}, prompt}, 15 * s},
	} {
		t.Run(tc.name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := newRig(t)
				r.peer.start()
				script := append([]delays{prompt}, tc.dials...)
				var dials atomic.Int32
				conns := make(chan net.Conn, len(script))
				cfg := r.config(Config{RetryBase: time.Millisecond, RetryCap: time.Millisecond})
				cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					i := int(dials.Add(1)) - 1
					if i >= len(script) || script[i] == nil {
						return nil, syscall.ECONNREFUSED
					}
					nc, err := r.net.DialContext(ctx, network, address)
					conns <- nc
					return newQueuedConn(nc, script[i]), err
				}
				cl, err := Connect(t.Context(), address, cfg)
				if err != nil {
					t.Fatal(err)
				}
				r.client = cl
				defer r.end()
				if _, err := cl.Subscribe("a", "", nil); err != nil { // no message arrives
					t.Fatal(err)
				}
				r.flush()
				lostAt := time.Now()
				(<-conns).Close()
				time.Sleep(tc.want + 2*s)
				took := r.last(connection.EventResumed).At.Sub(lostAt).Round(s)
				if n := int(dials.Load()) - 1; took != tc.want || n != len(tc.dials) {
					t.Errorf("back after %v and %d dials, want %v and %d", took, n, tc.want, len(tc.dials))
				}
			})
		})
	}
}

// Attempt.Late returns false as soon as Attempt.Answered has begun. That result must not close the connection.
func TestCheckIsDueWhileInfoIsReported(t *testing.T) {
	bubble(t, Config{}, func(r *rig) {
		a := &attempt{search: search.Attempt{
			LateAfter: progressInterval,
			Connected: func() {},
			Late:      func(time.Duration, error) bool { return false },
			Answered: func() time.Duration {
				time.Sleep(2 * progressInterval)
				return search.FirstProgressTimeout
			},
		}}
		got := r.client.dialer.dialAddress(r.t.Context(), a, address, new(dialSockets))
		defer got.conn.dismiss()
		if got.conn == nil {
			r.t.Errorf("the login has failed: %v", got.loss)
		}
	})
}
