package brokertest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/subscriber"
)

// docs/testing.md links to this file, and shows parts of it word for word: see docs/pages_test.go.

// startMyApp starts the application under test. It sends the orders that it receives to the channel.
func startMyApp(t *testing.T, url string) (orders <-chan string) {
	t.Helper()
	sub, err := subscriber.Connect(context.Background(), url, subscriber.Config{Name: "my-app"})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sub.Close() })
	got := make(chan string, 1)
	if _, err := sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) { got <- string(m.Data) }); err != nil {
		t.Fatal(err)
	}
	return got
}

func TestOrdersSurviveABrokerCrash(t *testing.T) {
	b := brokertest.Start(t)             // on any free port; stopped with the test
	orders := startMyApp(t, b.URL())     // your program, with any NATS client
	b.AwaitSubscribers(t, "orders.>", 1) // waits for the event, no sleep

	b.Crash(t)                                         // vanishes: no FIN, no RST
	b.AwaitStale(t, brokertest.Within(30*time.Second)) // the client must notice by itself
	b.Restart(t)                                       // same address, no memory of its clients
	b.AwaitReconnect(t, brokertest.Within(30*time.Second))

	b.Publish(t, "orders.new", []byte("3 apples"))
	if got := <-orders; got != "3 apples" {
		t.Errorf("got %q", got)
	}
}

// A pause that is shorter than the client's timeout closes no connection.
func TestOrdersSurviveAPause(t *testing.T) {
	b := brokertest.Start(t)
	startMyApp(t, b.URL())
	b.AwaitSubscribers(t, "orders.>", 1)

	b.Freeze(t)
	b.Thaw(t)
	b.AwaitReconnect(t, brokertest.Within(30*time.Second)) // also accepts clients that kept their connection
}

func TestDefaultsTakeSixMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		nc, err := nats.Connect("", nats.InProcessServer(b))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		b.AwaitConnect(t)
		b.Crash(t)
		b.AwaitStale(t)
		b.Restart(t)
		if r := b.AwaitReconnect(t); r.Noticed != 6*time.Minute {
			t.Errorf("noticed after %v", r.Noticed)
		}
	})
}

// With these settings nats.go detects a silent broker within 3 s.
func TestSettingsThatNotice(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		nc, err := nats.Connect("", nats.InProcessServer(b),
			nats.PingInterval(time.Second),
			nats.MaxPingsOutstanding(2),
			nats.MaxReconnects(-1), // never give up
		)
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		b.AwaitConnect(t)
		b.Crash(t)
		b.AwaitStale(t, brokertest.Within(4*time.Second))
	})
}

// Test a client with every fault. TestSuite runs this for real.
func ExampleSuite() {
	var t *testing.T // of your test
	startMyClient := vigilClient

	brokertest.Suite(t, brokertest.Client{
		Start:  startMyClient,   // connect, subscribe, call back for each message
		Notice: 5 * time.Second, // the longest time to detect a silent broker
	})
}
