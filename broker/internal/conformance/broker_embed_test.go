package conformance

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/memnet"
)

func TestEmbedding(t *testing.T) {
	b := start(t, broker.Config{Name: "mine"})
	if b.ClientURL() != b.URL() || b.Name() != "mine" || b.MonitorAddr() != nil || !b.ReadyForConnections(0) {
		t.Errorf("url %s, name %s, monitor %v, ready %v", b.ClientURL(), b.Name(), b.MonitorAddr(), b.ReadyForConnections(0))
	}
	nc := dialNATS(t, b)
	if b.NumClients() != 1 {
		t.Errorf("%d clients", b.NumClients())
	}
	stopped := make(chan struct{})
	go func() { // ends with the broker; the test waits for it
		b.WaitForShutdown()
		close(stopped)
	}()
	select {
	case <-stopped:
		t.Fatal("stopped before Shutdown")
	default:
	}
	testenv.Must(t, b.Shutdown(t.Context()))
	<-stopped
	nc.Close()
	if b.ReadyForConnections(time.Second) {
		t.Error("ready for connections after Shutdown")
	}
	if conn, err := b.InProcessConn(); err == nil || err.Error() != "broker: in-process connection: the broker is stopping" {
		t.Errorf("in-process connection after Shutdown: %v, %v", conn, err)
	}
}

// nats.go works over InProcessConn: all messages arrive in order, even if both sides
// write more than the buffers hold, and large messages work in both directions.
func TestInProcess(t *testing.T) {
	testenv.NeedAll(t)
	b := start(t, broker.Config{})
	connect := func() *nats.Conn {
		nc, err := natsclient.Connect("", nats.InProcessServer(b))
		testenv.Must(t, err)
		t.Cleanup(nc.Close)
		return nc
	}
	const messages, size = 30000, 128
	nc := connect()
	var got, wrong atomic.Int64
	done := make(chan struct{})
	// The connection publishes to itself, so that input and output are at full speed at
	// the same time.
	sub, err := nc.Subscribe("n", func(m *nats.Msg) {
		if n := got.Add(1); !strings.HasPrefix(string(m.Data), fmt.Sprintf("%d.", n)) {
			wrong.Add(1)
		} else if n == messages {
			close(done)
		}
	})
	testenv.Must(t, err)
	testenv.Must(t, sub.SetPendingLimits(-1, -1))
	rest := strings.Repeat("x", size)
	for i := range messages {
		testenv.Must(t, nc.Publish("n", fmt.Appendf(nil, "%d.%s", i+1, rest)))
	}
	select {
	case <-done:
	case <-time.After(2 * patience):
		t.Fatalf("%d of %d messages", got.Load(), messages)
	}
	if wrong.Load() > 0 {
		t.Errorf("%d messages out of order", wrong.Load())
	}
	other := connect()
	_, err = other.Subscribe("big", func(m *nats.Msg) { _ = m.Respond(m.Data) })
	testenv.Must(t, err)
	testenv.Must(t, other.Flush())
	data := []byte(strings.Repeat("y", 1<<20))
	for range 20 {
		m, err := nc.Request("big", data, patience)
		testenv.Must(t, err)
		if string(m.Data) != string(data) {
			t.Fatal("the payload differs")
		}
	}
	if ip, err := nc.GetClientIP(); err == nil {
		t.Errorf("client IP %v of a connection without an address", ip)
	}
}

func TestConnectURLs(t *testing.T) {
	urls := []string{"10.1.2.3:4222", "10.1.2.4:4222"}
	b := start(t, broker.Config{ConnectURLs: urls})
	nc := dialNATS(t, b)
	if got := nc.DiscoveredServers(); len(got) != 2 {
		t.Errorf("discovered %v", got)
	}
}

func TestConfigErrors(t *testing.T) {
	for _, c := range []struct {
		cfg  broker.Config
		want string
	}{
		{broker.Config{MonitorPort: 65536}, "broker: MonitorPort 65536: want 1 to 65535, -1 for any free port, or 0 to turn monitoring off"},
		{broker.Config{MonitorPort: -2}, "broker: MonitorPort -2: want 1 to 65535, -1 for any free port, or 0 to turn monitoring off"},
		{broker.Config{LameDuckDuration: time.Second}, "broker: LameDuckDuration 1s: want more than LameDuckGrace, 10s"},
		{broker.Config{LameDuckGrace: -1, LameDuckDuration: -1}, "broker: LameDuckDuration -1ns: want more than LameDuckGrace, 0s"},
		{broker.Config{ConnectURLs: []string{"a:1", "nats"}}, `broker: ConnectURLs: "nats": want host:port`},
	} {
		c.cfg.Port = broker.RandomPort
		b, err := broker.Start(c.cfg)
		if err == nil {
			_ = b.Shutdown(t.Context())
		}
		if _, ok := errors.AsType[*broker.ConfigError](err); !ok || err.Error() != c.want {
			t.Errorf("got  %v\nwant %s", err, c.want)
		}
	}
}

// Starting a broker takes less than 1 ms, so tests and programs can start one at any
// time.
func TestStartIsImmediate(t *testing.T) {
	testenv.NeedLong(t)
	if testenv.Race {
		t.Skip("only without the race detector: it measures time")
	}
	best := time.Hour
	for range 20 {
		begun := time.Now()
		b, err := broker.Start(broker.Config{Port: broker.RandomPort, MonitorPort: broker.RandomPort})
		best = min(best, time.Since(begun))
		testenv.Must(t, err)
		testenv.Must(t, b.Shutdown(t.Context()))
	}
	t.Logf("the fastest of 20 starts took %v", best)
	if best >= time.Millisecond {
		t.Errorf("the fastest of 20 starts took %v, want less than 1 ms", best)
	}
}

// Start waits for nothing and allocates little. Unlike its duration, this does not depend on the
// machine.
func TestStartDoesLittle(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		l, err := memnet.New().Listen("broker:4222")
		testenv.Must(t, err)
		begun := time.Now()
		start(t, broker.Config{Listener: l})
		if took := time.Since(begun); took != 0 {
			t.Errorf("Start waited for %v", took)
		}
	})
	const starts, limit = 20, 256 << 10
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	for range starts {
		start(t, broker.Config{MonitorPort: broker.RandomPort})
	}
	runtime.ReadMemStats(&after)
	each := (after.TotalAlloc - before.TotalAlloc) / starts
	if t.Logf("a start allocates %d bytes", each); each > limit {
		t.Errorf("want at most %d", limit)
	}
}

// BenchmarkStart measures starting and stopping a broker. Each takes well below 1 ms.
func BenchmarkStart(b *testing.B) {
	for name, cfg := range map[string]broker.Config{
		"plain":     {Port: broker.RandomPort},
		"monitored": {Port: broker.RandomPort, MonitorPort: broker.RandomPort},
	} {
		b.Run(name, func(b *testing.B) {
			for b.Loop() {
				started, err := broker.Start(cfg)
				if err != nil {
					b.Fatal(err)
				}
				if err := started.Shutdown(context.Background()); err != nil {
					b.Fatal(err)
				}
			}
		})
	}
}

// BenchmarkTransport compares the types of connections to a broker in the same process.
// nats.go publishes to itself.
func BenchmarkTransport(b *testing.B) {
	for name, option := range map[string]func(*broker.Broker) nats.Option{
		"pipe": func(s *broker.Broker) nats.Option { return nats.InProcessServer(s) },
		"tcp":  func(*broker.Broker) nats.Option { return nil },
	} {
		b.Run(name, func(b *testing.B) {
			s, err := broker.Start(broker.Config{Port: broker.RandomPort})
			if err != nil {
				b.Fatal(err)
			}
			defer func() { _ = s.Shutdown(context.Background()) }()
			nc, err := natsclient.Connect(s.URL(), option(s))
			if err != nil {
				b.Fatal(err)
			}
			defer nc.Close()
			// The number of undelivered messages is limited, so that the client does not
			// become a slow consumer.
			window := make(chan struct{}, 1<<13)
			if _, err := nc.Subscribe("n", func(*nats.Msg) { <-window }); err != nil {
				b.Fatal(err)
			}
			data := make([]byte, 128)
			b.ResetTimer()
			for range b.N {
				window <- struct{}{}
				if err := nc.Publish("n", data); err != nil {
					b.Fatal(err)
				}
			}
			for range cap(window) {
				window <- struct{}{} // until all have come
			}
		})
	}
}
