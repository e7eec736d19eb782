//go:build slow

package cuts_test

import (
	"context"
	"errors"
	"math/rand/v2"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(4)
	os.Exit(testenv.Run(m))
}

// patience limits the wait for events that must happen.
const patience = testenv.Patience

// cutter dials connections that are cut at a random byte, read or written.
type cutter struct {
	cuts    atomic.Int64
	maxCuts int64 // after this number, connections are no longer cut
	write   bool  // connections with messages are cut while writing, otherwise while reading

	mu   sync.Mutex
	rng  *rand.Rand // guarded by mu
	last *cutConn   // guarded by mu
}

// stop ends the cuts, also of the connection that is open.
func (k *cutter) stop() {
	k.mu.Lock()
	defer k.mu.Unlock()
	if k.last != nil {
		k.last.read.Store(never)
		k.last.write.Store(never)
	}
}

// never is more bytes than a connection has.
const never = 1 << 60

// A connection is cut during its handshake, or later. These are the maximum numbers of bytes before the cut.
const (
	handshakeBytes = 500
	messageBytes   = 20_000
)

func (k *cutter) dial(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := (&net.Dialer{KeepAlive: -1}).DialContext(ctx, network, address)
	if err != nil || k.cuts.Load() >= k.maxCuts {
		return conn, err
	}
	k.mu.Lock()
	defer k.mu.Unlock()
	c := &cutConn{TCPConn: conn.(*net.TCPConn), cutter: k, abort: k.rng.IntN(2) == 0}
	read, write := int64(never), k.rng.Int64N(messageBytes)
	if k.rng.IntN(2) == 0 {
		read, write = k.rng.Int64N(handshakeBytes), k.rng.Int64N(handshakeBytes)
	} else if !k.write {
		read, write = write, never
	}
	c.read.Store(read)
	c.write.Store(write)
	k.last = c
	return c, nil
}

// cutConn is a connection that ends after a number of bytes. It is a real socket, because the kernel decides which data a RST
// discards.
type cutConn struct {
	*net.TCPConn
	cutter      *cutter
	abort       bool // with a RST
	read, write atomic.Int64
	once        sync.Once
}

var errCut = errors.New("cut")

func (c *cutConn) cut() {
	c.once.Do(func() {
		c.cutter.cuts.Add(1)
		if c.abort {
			_ = c.SetLinger(0)
		}
		_ = c.TCPConn.Close()
	})
}

func (c *cutConn) Read(b []byte) (int, error) {
	left := c.read.Load()
	if left <= 0 {
		c.cut()
		return 0, errCut
	}
	n, err := c.TCPConn.Read(b[:min(int64(len(b)), left)])
	c.read.Add(-int64(n))
	return n, err
}

func (c *cutConn) Write(b []byte) (int, error) {
	left := c.write.Load()
	n, err := c.TCPConn.Write(b[:min(int64(len(b)), left)])
	c.write.Add(-int64(n))
	if err == nil && n < len(b) {
		c.cut()
		err = errCut
	}
	return n, err
}

type publishMode string

const (
	fireAndForget publishMode = "fire and forget"
	// confirmedOnly soon has a backlog. A PONG then arrives before the cut only in a slow start.
	confirmedOnly publishMode = "confirmed"
	// confirmedAndFlushed has no backlog, so the server confirms messages between the cuts.
	confirmedAndFlushed publishMode = "confirmed and flushed"
)

func TestCuts(t *testing.T) {
	cuts := testenv.Pick[int64](40, 200, 10_000)
	if testenv.Race {
		cuts /= 4
	}
	for name, start := range map[string]func(*testing.T) string{"vigil": startVigil, "nats-server": startNATS} {
		for _, mode := range []publishMode{fireAndForget, confirmedOnly, confirmedAndFlushed} {
			t.Run(name+"/"+string(mode), func(t *testing.T) {
				t.Parallel()
				h := record(t, start(t), mode, cuts)
				for _, wrong := range h.check() {
					t.Error(wrong)
				}
				t.Logf("%d messages, %d at risk, %d and %d and %d received, %d deaf windows", len(h.published), len(h.atRisk),
					len(h.steady), len(h.unique), len(h.cut), len(h.deafWindows))
			})
		}
	}
}

// record publishes until there were enough cuts of the publisher and of a subscriber. It returns the history.
func record(t *testing.T, url string, mode publishMode, cuts int64) *history {
	confirmed := mode != fireAndForget
	ctx, cancel := context.WithTimeout(t.Context(), 10*patience)
	defer cancel()
	var mu sync.Mutex // guards h
	h := &history{atRisk: make(map[int]bool), confirmed: confirmed}
	errs := func(e subscriber.Event) {
		if e.Kind == subscriber.EventServerError {
			t.Errorf("the broker reported an error: %v", e)
		}
		if e.Missed > 0 {
			t.Errorf("%d events before %v were dropped", e.Missed, e)
		}
	}
	const wait, most = time.Millisecond, 5 * time.Millisecond
	patient := heartbeat.Within(patience) // only cuts end connections

	collect := func(cfg subscriber.Config, into *[]int, options ...subscriber.Option) *subscriber.Subscriber {
		t.Helper()
		cfg.RetryBase, cfg.RetryCap, cfg.KeepTrying, cfg.Heartbeat = wait, most, true, patient
		s, err := subscriber.Connect(ctx, url, cfg)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = s.Close() })
		options = append(options, subscriber.MaxPending(1<<20, 1<<28))
		_, err = s.SubscribeFunc("numbers", func(m *subscriber.Msg) {
			n, err := number(m.Data)
			mu.Lock()
			defer mu.Unlock()
			if err != nil {
				h.corrupt = append(h.corrupt, err.Error())
				return
			}
			*into = append(*into, n)
			if into == &h.steady {
				h.routed = append(h.routed, time.Now())
			}
		}, options...)
		if err != nil {
			t.Fatal(err)
		}
		for s.Flush(ctx) != nil && ctx.Err() == nil { // the connection may be cut meanwhile
		}
		return s
	}
	readers := &cutter{maxCuts: cuts, rng: rand.New(rand.NewPCG(1, 1))}
	writers := &cutter{maxCuts: cuts, write: true, rng: rand.New(rand.NewPCG(2, 2))}
	steady := collect(subscriber.Config{OnEvent: errs}, &h.steady)
	unique := collect(subscriber.Config{OnEvent: errs}, &h.unique, subscriber.DropRepeats(1<<17, 10*patience))
	cut := collect(subscriber.Config{Dial: readers.dial, OnEvent: func(e subscriber.Event) {
		errs(e)
		if e.Kind == subscriber.EventResumed {
			mu.Lock()
			defer mu.Unlock()
			h.deafWindows = append(h.deafWindows, deafWindow{e.DeafFrom, e.DeafTo})
		}
	}}, &h.cut)

	pub, err := publisher.Connect(ctx, url, publisher.Config{
		Dial: writers.dial, RetryBase: wait, RetryCap: most, KeepTrying: true, Heartbeat: patient,
		Confirmed: confirmed, KeepUnconfirmed: 8 << 20,
		OnEvent: func(e publisher.Event) {
			errs(e)
			mu.Lock()
			defer mu.Unlock()
			if int64(len(e.AtRisk)) != e.Unconfirmed.Messages && e.Kind == publisher.EventLost && !confirmed {
				h.corrupt = append(h.corrupt, "AtRisk is not complete: "+e.String())
			}
			for _, m := range e.AtRisk {
				n, err := number(m.Data)
				if err != nil {
					h.corrupt = append(h.corrupt, err.Error())
				}
				h.atRisk[n] = true
			}
		},
	})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = pub.Close() })
	for n := 0; readers.cuts.Load() < cuts || writers.cuts.Load() < cuts; n++ {
		var now time.Time
		var err error
		testenv.Eventually(t, "a connection, or space in the reconnect buffer", func() bool {
			now = time.Now()
			err = pub.Publish(ctx, "numbers", payload(n))
			return !errors.Is(err, publisher.ErrAwayBufferFull)
		})
		if err != nil {
			t.Fatal(err)
		}
		mu.Lock()
		h.published = append(h.published, now)
		mu.Unlock()
		if n%50 == 49 {
			time.Sleep(3 * time.Millisecond) // paces the load: the test needs cuts, not messages
			if mode == confirmedAndFlushed {
				awaitConfirmation(ctx, t, pub)
			}
		}
	}
	awaitConfirmation(ctx, t, pub) // the present connections may still be cut, once
	// A subscriber that is drained while it is disconnected reports no deaf window.
	readers.stop()
	for cut.Flush(ctx) != nil && ctx.Err() == nil {
	}
	for _, s := range []*subscriber.Subscriber{steady, unique, cut} {
		for {
			err := s.Drain(ctx)
			if err == nil {
				break
			}
			if _, again := errors.AsType[*subscriber.InterruptedError](err); !again {
				t.Fatal(err)
			}
		}
	}
	if err := pub.Close(); err != nil {
		t.Errorf("the publisher has unsent messages: %v", err)
	}
	mu.Lock()
	defer mu.Unlock()
	return h
}

// awaitConfirmation calls Flush until no cut interrupts it.
func awaitConfirmation(ctx context.Context, t *testing.T, pub *publisher.Publisher) {
	t.Helper()
	for {
		err := pub.Flush(ctx)
		if err == nil {
			return
		}
		if _, isInterrupted := errors.AsType[*publisher.InterruptedError](err); !isInterrupted {
			t.Fatal(err)
		}
	}
}

func startVigil(t *testing.T) string {
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Shutdown(context.Background()); err != nil {
			t.Errorf("broker: %v", err)
		}
	})
	return b.URL()
}

func startNATS(t *testing.T) string { return natsserver.Start(t, server.Options{}).ClientURL() }
