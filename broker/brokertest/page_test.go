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

// docs/testing.md links to this file.

// The broker is away for five minutes of virtual time. The client must not give up.
func TestOrdersSurviveALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		longOutage(t, brokertest.Start(t), nats.MaxReconnects(-1))
	})
}

func longOutage(t testing.TB, b *brokertest.Broker, maxReconnects nats.Option) {
	nc, err := nats.Connect("", nats.InProcessServer(b), nats.PingInterval(time.Second), maxReconnects)
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	orders, err := nc.SubscribeSync("orders.>")
	if err != nil {
		t.Fatal(err)
	}
	soon := brokertest.Within(30 * time.Second)
	b.AwaitSubscribers(t, "orders.>", 1, soon)

	b.Crash(t)
	b.AwaitStale(t, brokertest.Within(4*time.Second)) // nats.go needs three PING intervals
	time.Sleep(5 * time.Minute)
	b.Restart(t)
	b.AwaitReconnect(t, soon)

	b.Publish(t, "orders.new", []byte("3 apples"))
	if _, err := orders.NextMsg(30 * time.Second); err != nil {
		t.Fatal("the client has reconnected, but receives nothing:", err)
	}
}

// By default, nats.go gives up after 60 attempts.
func TestDefaultMaxReconnectsFailsALongOutage(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		wantFailure(t, "to be back after Crash", func(t testing.TB) {
			longOutage(t, b, nats.MaxReconnects(nats.DefaultMaxReconnect))
		})
	})
}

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

// checkReceives publishes an order, which must arrive.
func checkReceives(t *testing.T, b *brokertest.Broker, orders <-chan string) {
	t.Helper()
	b.Publish(t, "orders.new", []byte("3 apples"))
	select {
	case got := <-orders:
		if got != "3 apples" {
			t.Errorf("got %q", got)
		}
	case <-time.After(30 * time.Second):
		t.Fatal("the client is connected, but receives nothing")
	}
}

func TestOrdersSurviveABrokerCrash(t *testing.T) {
	b := brokertest.Start(t)         // on any free port; stopped with the test
	orders := startMyApp(t, b.URL()) // your program, with any NATS client
	soon := brokertest.Within(30 * time.Second)
	b.AwaitSubscribers(t, "orders.>", 1, soon)

	b.Crash(t)            // vanishes: no FIN, no RST
	b.AwaitStale(t, soon) // the client must notice by itself
	b.Restart(t)          // same address, no memory of its clients
	b.AwaitReconnect(t, soon)
	checkReceives(t, b, orders)
}

// A pause that is shorter than the client's timeout closes no connection.
func TestOrdersSurviveAPause(t *testing.T) {
	b := brokertest.Start(t)
	orders := startMyApp(t, b.URL())
	soon := brokertest.Within(30 * time.Second)
	b.AwaitSubscribers(t, "orders.>", 1, soon)

	b.Freeze(t)
	b.Thaw(t)
	b.AwaitReconnect(t, soon) // also accepts clients that kept their connection
	checkReceives(t, b, orders)
}

// This test measures nats.go as installed. A test of your program must not allow that much time.
func TestDefaultsTakeSixMinutes(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		nc, err := nats.Connect("", nats.InProcessServer(b))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		orders := make(chan string, 1)
		if _, err := nc.Subscribe("orders.>", func(m *nats.Msg) { orders <- string(m.Data) }); err != nil {
			t.Fatal(err)
		}
		soon := brokertest.Within(30 * time.Second)
		b.AwaitSubscribers(t, "orders.>", 1, soon)

		b.Crash(t)
		b.AwaitStale(t, brokertest.Within(7*time.Minute))
		b.Restart(t)
		if r := b.AwaitReconnect(t, soon); r.Noticed != 6*time.Minute {
			t.Errorf("noticed after %v", r.Noticed)
		}
		checkReceives(t, b, orders)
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
