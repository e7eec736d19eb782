package brokertest_test

import (
	"fmt"
	"runtime"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// The cost of a broker for one test. The cleanups of the benchmark itself would only run at its end, so
// it uses a recorder.
func BenchmarkStartStop(b *testing.B) {
	for b.Loop() {
		r := &recorder{TB: b}
		brokertest.Start(r)
		for _, f := range r.cleanups {
			f()
		}
	}
}

// The cost of a message from one client to another through the proxy. The rate in bytes per second must
// not fall with the size.
func BenchmarkMessage(b *testing.B) {
	const most = 32 << 20
	kit := brokertest.Start(b, brokertest.Config{Broker: broker.Config{MaxPayload: most + 1024}})
	for name, way := range map[string]nats.Option{"socket": nil, "memory": nats.InProcessServer(kit)} {
		nc, err := nats.Connect(kit.URL(), way)
		if err != nil {
			b.Fatal(err)
		}
		defer nc.Close()
		sub, err := nc.SubscribeSync("film." + name)
		if err != nil {
			b.Fatal(err)
		}
		for _, size := range []int{1 << 10, 1 << 20, most} {
			b.Run(fmt.Sprint(name, "/", size), func(b *testing.B) {
				m := nats.Msg{Subject: "film." + name, Header: nats.Header{"a": {"b"}}, Data: make([]byte, size)}
				b.SetBytes(int64(size))
				for b.Loop() {
					if err := nc.PublishMsg(&m); err != nil {
						b.Fatal(err)
					}
					if _, err := sub.NextMsg(testTimeout); err != nil {
						b.Fatal(err)
					}
				}
			})
		}
	}
}

// Starting and stopping a broker waits for no timer.
func TestStartStopIsQuick(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		start := time.Now()
		r := &recorder{TB: t}
		brokertest.Start(r)
		for _, f := range r.cleanups {
			f()
		}
		if took := time.Since(start); took > 0 {
			t.Errorf("it took %v", took)
		}
	})
}

// pass publishes a message of that size in the broker and waits until the client has received it.
func pass(t *testing.T, b *brokertest.Broker, got <-chan *nats.Msg, size int) {
	t.Helper()
	b.Publish(t, "film", make([]byte, size))
	select {
	case m := <-got:
		if len(m.Data) != size {
			t.Errorf("got %d bytes, want %d", len(m.Data), size)
		}
	case <-time.After(testTimeout):
		t.Fatalf("a message of %d bytes has not arrived after %v\n%s", size, testTimeout, b.Timeline())
	}
}

// The cost of a message grows only linearly with its size. The test measures allocated bytes, because
// they do not depend on the load of the machine.
func TestCostOfLargeMessages(t *testing.T) {
	testenv.NeedAll(t)
	const small, times, most = 2 << 20, 8, 64 << 20
	b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{MaxPayload: most}})
	nc, err := natsclient.Connect(b.URL()) // it has a long PING interval, so a busy machine does no harm
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	got := make(chan *nats.Msg, 1)
	if _, err := nc.ChanSubscribe("film", got); err != nil {
		t.Fatal(err)
	}
	b.AwaitSubscribers(t, "film", 1)
	cost := func(size int) uint64 {
		var before, after runtime.MemStats
		runtime.ReadMemStats(&before)
		pass(t, b, got, size)
		runtime.ReadMemStats(&after)
		return after.TotalAlloc - before.TotalAlloc
	}
	cost(small) // buffers that are allocated only once
	if one, more := cost(small), cost(times*small); more > 2*times*one {
		t.Errorf("%d bytes are allocated for %d, and %d for %d times as many", one, small, more, times)
	}
	pass(t, b, got, most) // the maximum
}
