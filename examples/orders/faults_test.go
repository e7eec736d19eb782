//go:build slow

package main

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/publisher"
)

// brokers runs f with both brokers. The application must behave the same with both.
func brokers(t *testing.T, cfg brokertest.Config, f func(t *testing.T, b *brokertest.Broker)) {
	t.Parallel()
	t.Run("vigil", func(t *testing.T) { t.Parallel(); f(t, brokertest.Start(t, cfg)) })
	t.Run("nats-server", func(t *testing.T) { t.Parallel(); f(t, natstest.Start(t, natstest.Config{Config: cfg})) })
}

func TestOrdersSurviveABrokerCrash(t *testing.T) {
	brokers(t, brokertest.Config{}, func(t *testing.T, b *brokertest.Broker) {
		app := startApp(t, b.URL())
		b.AwaitSubscribers(t, "orders.>", 1, soon)
		publish(t, b, 1)
		awaitBooked(t, app.ledger, 1)

		b.Crash(t)                     // no FIN, no RST
		b.AwaitStale(t, soon)          // the application has noticed by itself
		b.Restart(t)                   // same address, no memory of it
		r := b.AwaitReconnect(t, soon) // connected again, and subscribed as before
		t.Log(r.Noticed, r.Back)

		publish(t, b, 2)
		awaitBooked(t, app.ledger, 2)
		b.AssertDelivered(t, "orders.>", app.Booked())
	})
}

func TestOrdersSurviveEveryFault(t *testing.T) {
	t.Parallel()
	brokertest.Suite(t, brokertest.Client{
		Start: func(t testing.TB, url, subject string, got func([]byte)) func() {
			app, err := Start(url)
			if err != nil {
				t.Fatal(err)
			}
			// The suite has a subject of its own.
			if _, err := app.nc.Subscribe(subject, func(m *nats.Msg) { got(m.Data) }); err != nil {
				t.Fatal(err)
			}
			return app.Stop
		},
		Notice: 4 * time.Second,
	})
}

// If a connection is cut in the middle of a message, a part of an order must not be recorded.
func TestHalfAnOrder(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	app := startApp(t, b.URL())
	b.AwaitSubscribers(t, "orders.>", 1, soon)
	b.CutAt(t, 40)
	publish(t, b, 1)
	b.AwaitReconnect(t, soon)
	publish(t, b, 2)
	awaitBooked(t, app.ledger, 1)
	if missed := b.Missed("orders.>"); len(missed) != 1 || missed[0] != 1 {
		t.Errorf("missed are %v, want the order that was cut", missed)
	}
	if ids := app.Booked(); len(ids) != 1 || ids[0] != 2 || app.bad != 0 {
		t.Errorf("booked are %v, and %d were bad", ids, app.bad)
	}
}

// If one application is cut off, the others still work.
func TestOneApplicationOfTwoIsCutOff(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	one := startApp(t, b.URL())
	two := startApp(t, b.URL(), nats.Name("orders-2"))
	b.AwaitSubscribers(t, "orders.>", 2, soon)
	b.Client("orders-2").BlackHole(t, brokertest.Both)
	publish(t, b, 1)
	b.AwaitStale(t, brokertest.By("orders-2"), soon)
	awaitBooked(t, one.ledger, 1)
	b.Client("orders-2").Heal(t)
	b.AwaitReconnect(t, brokertest.By("orders-2"), soon)
	publish(t, b, 2)
	awaitBooked(t, two.ledger, 1)
	if got := two.Booked(); len(got) != 1 || got[0] != 2 {
		t.Errorf("the second booked %v", got)
	}
}

func TestTotalOnABadNetwork(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	app := startApp(t, b.URL())
	b.AwaitSubscribers(t, "books.total", 1, soon)
	publish(t, b, 1)
	awaitBooked(t, app.ledger, 1) // nats.go books and answers in two goroutines
	b.Latency(t, 20*time.Millisecond)
	b.Bandwidth(t, 20_000)
	pub, err := publisher.Connect(t.Context(), b.URL(), publisher.Config{})
	if err != nil {
		t.Fatal(err)
	}
	defer pub.Close()
	answer, err := pub.Request(t.Context(), "books.total", nil)
	if err != nil || string(answer.Data) != "100" {
		t.Errorf("the total is %v, %v", answer, err)
	}
}

// With a stream, the application books each order, even if it was cut off and the broker has crashed since.
func TestStreamMissesNoOrder(t *testing.T) {
	brokers(t, brokertest.Config{JetStream: true}, func(t *testing.T, b *brokertest.Broker) {
		ctx, cancel := context.WithTimeout(t.Context(), 2*patience)
		defer cancel()
		app, err := StartWithStream(ctx, b.URL())
		if err != nil {
			t.Fatal(err)
		}
		defer app.Stop()
		shop, err := publisher.Connect(ctx, b.URL(), publisher.Config{KeepTrying: true})
		if err != nil {
			t.Fatal(err)
		}
		defer shop.Close()
		store := func(id int) {
			t.Helper()
			if _, err := shop.Store(ctx, "orders.new", fmt.Appendf(nil, `{"id": %d, "cents": 100}`, id)); err != nil {
				t.Fatal(err)
			}
		}

		store(1)
		awaitBooked(t, app.ledger, 1)
		b.Client("orders").BlackHole(t, brokertest.Both)
		store(2) // App would miss this order
		b.Crash(t)
		b.AwaitStale(t, soon)
		b.Restart(t)
		b.Client("orders").Heal(t)
		b.AwaitReconnect(t, soon)
		store(3)

		awaitBooked(t, app.ledger, 3)
		if ids := app.Booked(); !slices.Equal(ids, []int{1, 2, 3}) {
			t.Errorf("the application has booked %v", ids)
		}
	})
}
