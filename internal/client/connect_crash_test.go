package client

import (
	"context"
	"fmt"
	"net"
	"slices"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testsupport/testenv/pki"
	"vigil/internal/testsupport/testenv/virtualtime"
	"vigil/internal/wire"
)

// crashingConn carries no data after a number of reads and writes, as after a power loss of the server.
type crashingConn struct {
	net.Conn
	stepsLeft *atomic.Int32
}

func (c crashingConn) Read(p []byte) (int, error) {
	for {
		n, err := c.Conn.Read(p)
		if err != nil || c.stepsLeft.Add(-1) >= 0 {
			return n, err
		}
	}
}

func (c crashingConn) Write(p []byte) (int, error) {
	if c.stepsLeft.Add(-1) < 0 {
		return len(p), nil
	}
	return c.Conn.Write(p)
}

// beginRestart connects a client with a plain subscription (sid 1) and one in a queue group (sid 2), and ends its
// connection. The next dial is refused, and wraps get the connections after that. The channel gets the received payloads.
func (r *rig) beginRestart(cfg Config, wraps ...func(net.Conn) net.Conn) <-chan string {
	r.peer.start()
	var dials atomic.Int32
	cfg.RetryBase, cfg.RetryCap = time.Millisecond, time.Millisecond
	cfg = r.config(cfg)
	cfg.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
		number := dials.Add(1)
		if number == 2 {
			return nil, syscall.ECONNREFUSED
		}
		nc, err := r.net.DialContext(ctx, network, address)
		if i := int(number) - 3; i >= 0 && i < len(wraps) {
			nc = wraps[i](nc)
		}
		return nc, err
	}
	cl, err := Connect(r.t.Context(), address, cfg)
	if err != nil {
		r.t.Fatal(err)
	}
	r.client = cl
	received := make(chan string, 16)
	for _, s := range []subName{{"s", ""}, {"jobs", "workers"}} {
		if _, err := cl.Subscribe(s.subject, s.queue, func(op *wire.Op) { received <- string(op.Payload()) }); err != nil {
			r.t.Fatal(err)
		}
	}
	r.flush()
	r.peer.conn(0).nc.Close()
	time.Sleep(100 * time.Millisecond)
	return received
}

func wantReceived(t *testing.T, received <-chan string, want ...string) {
	t.Helper()
	synctest.Wait()
	var got []string
	for len(received) > 0 {
		got = append(got, <-received)
	}
	if !slices.Equal(got, want) {
		t.Errorf("received %q, want %q", got, want)
	}
}

func TestCrashAtEachStepOfReconnect(t *testing.T) {
	const steps = 12 // more than a reconnect with TLS has
	for _, usesTLS := range []bool{false, true} {
		for step := range int32(steps) {
			t.Run(fmt.Sprintf("TLS %v, step %d", usesTLS, step), func(t *testing.T) {
				virtualtime.Test(t, func(t *testing.T) {
					r := newRig(t)
					var cfg Config
					if usesTLS {
						ca := pki.New(t)
						tlsPeer(r.peer, ca.Server("broker"))
						cfg.TLS = ca.Client()
					}
					var stepsLeft atomic.Int32
					stepsLeft.Store(step)
					received := r.beginRestart(cfg, func(nc net.Conn) net.Conn { return crashingConn{nc, &stepsLeft} })
					defer r.end()
					if left := stepsLeft.Swap(0); left < 0 && step == steps-1 {
						t.Error("the reconnect has more steps than the test")
					}
					time.Sleep(2 * time.Second) // a connection that came into use is stale by then
					r.publish("queued")
					time.Sleep(5500 * time.Millisecond)
					wantReceived(t, received, "queued")

					time.Sleep(20 * time.Second)
					if got, _ := r.peer.lately(); len(got) != 1 || r.peer.open() != 1 {
						t.Errorf("the server has the messages %q and %d connections, want one of each", got, r.peer.open())
					}
				})
			})
		}
	}
}
