package udp

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/testenv"
)

// serve runs a Responder on the loopback until the test ends or stop is called.
func serve(t *testing.T, r Responder) (addr string, stop func()) {
	t.Helper()
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error, 1)
	go func() { served <- r.Serve(ctx, conn) }() // ends with stop
	stop = sync.OnceFunc(func() {
		cancel()
		if err := <-served; err != context.Canceled {
			t.Errorf("Serve returns %v", err)
		}
		conn.Close()
	})
	t.Cleanup(stop)
	return conn.LocalAddr().String(), stop
}

func dial(t *testing.T, addr string) net.Conn {
	t.Helper()
	conn, err := net.Dial("udp", addr)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// relay forwards datagrams and drops a share of them, each way. After enough datagrams it drops
// all, and sends the time on cut.
func relay(t *testing.T, to string, loss float64, enough int64) (addr string, cut <-chan time.Time) {
	t.Helper()
	near, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	far := dial(t, to)
	var from atomic.Value // the prober's address
	var passed atomic.Int64
	var pumps sync.WaitGroup
	cutAt := make(chan time.Time, 1)
	pump := func(seed uint64, read func([]byte) (int, error), write func([]byte) error) {
		pumps.Go(func() { // ends when its socket is closed, by the cleanup
			r := rand.New(rand.NewPCG(seed, 1))
			for b := make([]byte, 2000); ; {
				n, err := read(b)
				if errors.Is(err, net.ErrClosed) {
					return
				}
				if err != nil || r.Float64() < loss || passed.Load() >= enough || write(b[:n]) != nil {
					continue
				}
				if passed.Add(1) == enough {
					cutAt <- time.Now()
				}
			}
		})
	}
	pump(1, func(b []byte) (int, error) {
		n, addr, err := near.ReadFrom(b)
		if err == nil {
			from.Store(addr)
		}
		return n, err
	}, func(b []byte) error { _, err := far.Write(b); return err })
	pump(2, far.Read, func(b []byte) error { _, err := near.WriteTo(b, from.Load().(net.Addr)); return err })
	t.Cleanup(func() {
		near.Close()
		far.Close()
		pumps.Wait()
	})
	return near.LocalAddr().String(), cutAt
}

// On real sockets that lose a fifth of the datagrams each way, a peer is alive while it answers,
// and is detected when it is dead.
func TestLoopbackWithLoss(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	addr, _ := serve(t, Responder{})
	lossy, cut := relay(t, addr, 0.2, 40)
	cfg := heartbeat.Config{Idle: 5 * time.Millisecond, Interval: 400 * time.Millisecond, Probes: 3, Burst: 20 * time.Millisecond}
	err := Prober{Method: cfg}.Watch(t.Context(), dial(t, lossy))
	dead, ok := errors.AsType[*DeadError](err)
	if !ok {
		t.Fatal(err)
	}
	select {
	case at := <-cut:
		// A datagram that has passed the relay may still arrive.
		if dead.Evidence.LastHeard.After(at.Add(5*time.Second)) || dead.Evidence.Silence < cfg.Bound() || dead.Evidence.Probes < 3 {
			t.Errorf("cut at %v, evidence %+v", at, dead.Evidence)
		}
	default:
		t.Fatalf("dead while it answered: %+v", dead.Evidence)
	}
}

// countingConn calls done after it has read left datagrams.
type countingConn struct {
	net.Conn
	left int
	done func()
}

func (c *countingConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	if err == nil {
		if c.left--; c.left == 0 {
			c.done()
		}
	}
	return n, err
}

// If the responder ends, the prober detects it. The ICMP errors from its host do not end Watch.
func TestLoopbackResponderEnds(t *testing.T) {
	t.Parallel()
	addr, stop := serve(t, Responder{})
	conn := dial(t, addr)
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	patient := heartbeat.Config{Idle: 5 * time.Millisecond, Interval: 10 * time.Second, Probes: 3}
	if err := (Prober{Method: patient}).Watch(ctx, &countingConn{Conn: conn, left: 3, done: cancel}); err != context.Canceled {
		t.Fatalf("with a responder: %v", err)
	}
	stop()
	err := Prober{Method: heartbeat.Within(500 * time.Millisecond)}.Watch(t.Context(), conn)
	if _, ok := errors.AsType[*DeadError](err); !ok {
		t.Errorf("without a responder: %v, want a *DeadError", err)
	}
}

// A responder answers only probes, with the same number of bytes, and limits the rate for one
// address.
func TestLoopbackResponder(t *testing.T) {
	t.Parallel()
	began := time.Now()
	addr, _ := serve(t, Responder{Rate: 1, Burst: 3})
	conn := dial(t, addr)
	for _, b := range [][]byte{{}, []byte("PING\r\n"), appendAnswer(nil, newNonce()), append(appendProbe(nil, newNonce()), 0), make([]byte, 1400)} {
		if _, err := conn.Write(b); err != nil {
			t.Fatal(err)
		}
	}
	var sent []nonce
	for range 10 {
		n := newNonce()
		sent = append(sent, n)
		if _, err := conn.Write(appendProbe(nil, n)); err != nil {
			t.Fatal(err)
		}
	}
	// Send another probe until the limit allows an answer. All earlier answers arrive before that one.
	last, answers := newNonce(), 0
	for b, next := make([]byte, 2000), 0; ; {
		if err := conn.SetReadDeadline(time.Now().Add(50 * time.Millisecond)); err != nil {
			t.Fatal(err)
		}
		n, err := conn.Read(b)
		if errors.Is(err, os.ErrDeadlineExceeded) && time.Since(began) < testenv.Patience {
			if _, err := conn.Write(appendProbe(nil, last)); err != nil {
				t.Fatal(err)
			}
			continue
		}
		if err != nil {
			t.Fatal(err)
		}
		id, ok := parseAnswer(b[:n])
		if ok && id == last {
			break
		}
		i := slices.Index(sent, id)
		if !ok || i < next || answers < 3 && i != answers {
			t.Fatalf("answer %d is %q", answers, b[:n])
		}
		answers, next = answers+1, i+1
	}
	if allowed := 3 + int(time.Since(began).Seconds()); answers < 3 || answers+1 > allowed {
		t.Errorf("%d answers before the last one, want at least 3, and at most %d in total", answers, allowed)
	}
}

func TestResponderRefuses(t *testing.T) {
	for _, r := range []Responder{{Rate: -1}, {Burst: -1}, {Rate: maxRate + 1}} {
		if _, ok := errors.AsType[*heartbeat.ConfigError](r.Serve(t.Context(), nil)); !ok {
			t.Errorf("%+v: no *ConfigError", r)
		}
	}
	conn, err := net.ListenPacket("udp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	conn.Close()
	if err := (Responder{}).Serve(t.Context(), conn); !errors.Is(err, net.ErrClosed) {
		t.Errorf("on a closed socket: %v", err)
	}
}
