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

	"vigil/connection"
	"vigil/internal/protocol/wire"
	"vigil/internal/testkit/pki"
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
// connection. The next dial is refused, and wrap gets the connection after that. The channel gets the received payloads.
func (r *rig) beginRestart(cfg Config, wrap func(net.Conn) net.Conn) <-chan string {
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
		if number == 3 {
			nc = wrap(nc)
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
				synctest.Test(t, func(t *testing.T) {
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
					time.Sleep(14500 * time.Millisecond) // a silent login gets 15 s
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

// mutedAtSubs makes the peer answer no PING after the login. The test sends the answers.
type mutedAtSubs struct {
	net.Conn
	peer   *peer
	writes int
}

func (c *mutedAtSubs) Write(p []byte) (int, error) {
	c.writes++
	if c.writes == 2 {
		c.peer.mu.Lock()
		c.peer.conns[len(c.peer.conns)-1].mute = true
		c.peer.mu.Unlock()
	}
	return c.Conn.Write(p)
}

func (r *rig) muteAtSubs(nc net.Conn) net.Conn { return &mutedAtSubs{Conn: nc, peer: r.peer} }

// A new connection would answer at once, but only the stalled one has the messages.
func TestStallAfterTheSubsLosesNothing(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		received := r.beginRestart(Config{}, r.muteAtSubs)
		defer r.end()
		time.Sleep(10 * time.Second)
		stalled := r.peer.conn(1)
		stalled.set(false, false)
		stalled.send(wire.PongLine + "MSG s 1 4\r\nnews\r\nMSG jobs 2 3\r\njob\r\n")
		wantReceived(t, received, "news", "job")
		r.wantKinds("one outage", "connected, lost, resumed")
	})
}

func TestCloseWhileTheSubsWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := newRig(t)
		r.beginRestart(Config{}, r.muteAtSubs)
		defer r.end()
		time.Sleep(3 * time.Second)
		began := time.Now()
		err := r.client.Close()
		if took, open := time.Since(began), r.peer.open(); err != nil || took > 0 || open > 0 {
			t.Errorf("Close: error %v, took %v, left %d connections", err, took, open)
		}
	})
}

// The spare line has brought all messages until its server falls silent, too. The deaf window must not stay empty.
func TestCrashOfAPromotedSpareLine(t *testing.T) {
	const timeout = 15 * time.Second
	withTwoServers(t, Config{AttemptTimeout: timeout}, Always, func(c *twoServers) {
		c.feed(3*time.Second, 10*time.Millisecond)
		c.other.inUse().set(true, true)
		silentAt := time.Now()
		c.peer.inUse().nc.Close()
		time.Sleep(timeout + 2*time.Second)
		e := c.last(connection.EventResumed)
		if e.DeafFrom.After(silentAt) || e.DeafTo.Before(silentAt.Add(timeout)) {
			t.Errorf("the deaf window is %v to %v after the silence began", e.DeafFrom.Sub(silentAt), e.DeafTo.Sub(silentAt))
		}
		c.feed(3*time.Second, 10*time.Millisecond)
		if missed := c.missed(); len(missed) > 0 {
			t.Errorf("missed %v", missed)
		}
	})
}
