package subscriber_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"runtime"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"

	"github.com/nats-io/nats-server/v2/server"
)

// With Block, a slow handler delays the broker, and no message is lost. The client does not report a dead broker,
// although it reads nothing for many times the heartbeat's bound.
func TestBlock(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		block(t, b.URL(), b.Dial)
	})
}

func TestBlockOnRealSockets(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	brokers(t, func(t *testing.T, b running) { block(t, b.url, nil) })
}

func block(t *testing.T, url string, dial func(context.Context, string, string) (net.Conn, error)) {
	ev := new(eventlog.Log)
	sub := connect(t, url, subscriber.Config{OnEvent: ev.Add, Dial: dial, Heartbeat: heartbeat.Within(2 * time.Second)})
	s := mustSubscribe(t, sub, "b", subscriber.MaxPending(10, -1), subscriber.Block(testenv.Patience))
	flush(t, sub)
	pub := connectPublisher(t, url, publisher.Config{Dial: dial})
	publish(t, pub, "b", texts(0, 1000)...)
	flush(t, pub)
	time.Sleep(6 * time.Second) // the handler is slow
	for i, m := range take(t, s, 1000) {
		if string(m.Data) != fmt.Sprint(i) {
			t.Fatalf("message %d is %q", i, m.Data)
		}
	}
	if n := sub.Stats(); n.Dropped != 0 || n.Connection.Losses != 0 || n.Held < 500*time.Millisecond {
		t.Errorf("stats %+v", n)
	}
	sub.Close()
	ev.Nth(t, subscriber.EventClosed, 1)
	for _, e := range ev.Entries() {
		if e.Kind == subscriber.EventLost || e.Kind == subscriber.EventSlowConsumer {
			t.Errorf("event %v", e)
		}
	}
}

// Close does not wait while the reader is paused.
func TestCloseWhilePaused(t *testing.T) {
	t.Parallel()
	b := natsserver.Start(t, server.Options{})
	sub := connect(t, urlOf(b), subscriber.Config{})
	s := mustSubscribe(t, sub, "b", subscriber.MaxPending(1, -1), subscriber.Block(time.Hour))
	flush(t, sub)
	pub := connectPublisher(t, urlOf(b), publisher.Config{})
	publish(t, pub, "b", "1", "2")
	flush(t, pub)
	testenv.Eventually(t, "the condition", func() bool { return s.Pending() > 0 })
	if unhandled, ok := errors.AsType[*subscriber.UnhandledError](sub.Close()); !ok || unhandled.Messages != 1 {
		t.Errorf("close: %v", unhandled)
	}
}

// inUse returns the size of the memory in use, in bytes. It collects garbage twice, because memory in pools is freed
// only the second time.
func inUse() int64 {
	var m runtime.MemStats
	runtime.GC()
	runtime.GC()
	runtime.ReadMemStats(&m)
	return int64(m.HeapAlloc)
}

// A subscriber that never reads uses only the configured memory. Every
// message that it missed is counted.
func TestHostileConsumer(t *testing.T) {
	testenv.NeedAll(t)
	// Not parallel to other tests: it measures the memory of the process.
	b := natsserver.Start(t, server.Options{})
	for name, opt := range map[string]subscriber.Option{
		"hold": {}, "newest": subscriber.DropNewest(), "oldest": subscriber.DropOldest(), "block": subscriber.Block(100 * time.Millisecond),
	} {
		t.Run(name, func(t *testing.T) {
			ev := new(eventlog.Log)
			sub := connect(t, urlOf(b), subscriber.Config{OnEvent: ev.Add})
			s := mustSubscribe(t, sub, "h", subscriber.MaxPending(-1, 1<<20), opt)
			flush(t, sub)
			pub := connectPublisher(t, urlOf(b), publisher.Config{})
			data := strings.Repeat("x", 1024)
			n := int64(50_000) // at least twice the 8 MiB that are allowed below
			before := inUse()
			ctx := within(t)
			for range n {
				if err := pub.Publish(ctx, "h", []byte(data)); err != nil {
					t.Fatal(err)
				}
			}
			flush(t, pub)
			flush(t, sub)
			// The broker is also in this process, and frees its buffers a little later.
			if !testenv.Poll(func() bool { return inUse()-before <= 8<<20 }) {
				t.Errorf("%d MiB more are in use for 1 MiB that may wait", (inUse()-before)>>20)
			}
			st := s.Stats()
			if st.PendingBytes > 1<<20 || st.Pending+st.Dropped != n {
				t.Errorf("stats %+v of %d messages", st, n)
			}
			if unhandled, ok := errors.AsType[*subscriber.UnhandledError](sub.Close()); !ok || int64(unhandled.Messages) != st.Pending {
				t.Errorf("close: %v", unhandled)
			}
			told := int64(0)
			ev.Nth(t, subscriber.EventClosed, 1)
			for _, e := range ev.Entries() {
				if slow, ok := errors.AsType[*subscriber.SlowConsumerError](e.Err); ok {
					told += slow.New
				}
				if e.Kind == subscriber.EventLost {
					t.Errorf("event %v", e)
				}
			}
			if told != st.Dropped {
				t.Errorf("%d drops told, %d dropped", told, st.Dropped)
			}
		})
	}
}
