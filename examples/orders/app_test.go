package main

import (
	"encoding/json"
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

// patience limits each wait, so that a broken application fails soon.
const patience = 20 * time.Second

var soon = brokertest.Within(patience)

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

// publish publishes an order. Its ID must be the number that the broker gives to the message.
func publish(t *testing.T, b *brokertest.Broker, id int) {
	t.Helper()
	data, err := json.Marshal(Order{ID: id, Cents: 100})
	if err != nil {
		t.Fatal(err)
	}
	if got := b.Publish(t, "orders.new", data); got != id {
		t.Fatalf("the order %d has the number %d", id, got)
	}
}

// awaitBooked waits until the ledger has n orders.
func awaitBooked(t *testing.T, l *ledger, n int) {
	t.Helper()
	timeout := time.After(patience)
	for {
		l.mu.Lock()
		booked, handled := len(l.books), l.handled
		l.mu.Unlock()
		if booked >= n {
			return
		}
		select {
		case <-handled:
		case <-timeout:
			t.Fatalf("%d orders are booked, want %d", booked, n)
		}
	}
}

// With nats.go's defaults, the application would receive nothing for six minutes. In virtual time, this test takes
// none.
func TestDetectionTimeOfNATSGoDefaults(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		app := startApp(t, "", nats.InProcessServer(b), nats.PingInterval(nats.DefaultPingInterval), nats.MaxPingsOutstanding(nats.DefaultMaxPingOut))
		b.AwaitSubscribers(t, "orders.>", 1, soon)

		b.Crash(t)
		b.AwaitStale(t, brokertest.Within(7*time.Minute))
		b.Restart(t)
		if r := b.AwaitReconnect(t, soon); r.Noticed != 6*time.Minute {
			t.Errorf("noticed after %v", r.Noticed)
		}
		if !strings.Contains(b.Transcript("orders"), "SUB orders.>") {
			t.Error("the transcript lacks the subscription")
		}
		publish(t, b, 1)
		awaitBooked(t, app.ledger, 1)
	})
}

// With the application's settings, the detection time is exactly 3 × 600 ms.
func TestOrdersInVirtualTime(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		app := startApp(t, "", nats.InProcessServer(b))
		b.AwaitSubscribers(t, "orders.>", 1, soon)
		b.Crash(t)
		b.AwaitStale(t, soon)
		b.Restart(t)
		if r := b.AwaitReconnect(t, soon); r.Noticed != 3*pingInterval {
			t.Errorf("noticed after %v", r.Noticed)
		}
		publish(t, b, 1)
		awaitBooked(t, app.ledger, 1)
	})
}
