package main

import (
	"flag"
	"log"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"
	"go.uber.org/goleak"

	"vigil/broker/brokertest"
)

// patience is long enough for the slowest machine.
const patience = 2 * time.Minute

func TestMain(m *testing.M) {
	_ = flag.Set("test.parallel", "16") // these tests need little CPU time
	if m.Run() != 0 {
		return
	}
	deadline := time.Now().Add(patience)
	for err := goleak.Find(); err != nil; err = goleak.Find() { // goleak itself waits for only 0.4 s
		if time.Now().After(deadline) {
			log.Fatal(err)
		}
	}
}

// startApp starts the application for a test.
func startApp(t *testing.T, url string, options ...nats.Option) *App {
	t.Helper()
	app, err := Start(url, options...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(app.Stop)
	return app
}

// With nats.go's defaults, the application would receive nothing for six minutes. In virtual time, this test takes
// none.
func TestDetectionTimeOfNATSGoDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		startApp(t, "", nats.InProcessServer(b), nats.PingInterval(nats.DefaultPingInterval), nats.MaxPingsOutstanding(nats.DefaultMaxPingOut))
		b.AwaitSubscribers(t, "orders.>", 1)

		b.Crash(t)
		b.AwaitStale(t)
		b.Restart(t)
		if r := b.AwaitReconnect(t); r.Noticed != 6*time.Minute {
			t.Errorf("noticed after %v", r.Noticed)
		}
		if !strings.Contains(b.Transcript("orders"), "SUB orders.>") {
			t.Error("the transcript lacks the subscription")
		}
	})
}

// With the application's settings, the detection time is exactly 3 × 600 ms.
func TestOrdersInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		startApp(t, "", nats.InProcessServer(b))
		b.AwaitSubscribers(t, "orders.>", 1)
		b.Crash(t)
		b.AwaitStale(t)
		b.Restart(t)
		if r := b.AwaitReconnect(t); r.Noticed != 3*pingInterval {
			t.Errorf("noticed after %v", r.Noticed)
		}
	})
}
