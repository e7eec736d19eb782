package subscriber_test

import (
	"context"
	"errors"
	"net"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/virtualtime"
	"vigil/publisher"
	"vigil/subscriber"
)

// With default settings, a subscriber keeps a stale connection while no server answers. It makes no difference whether it
// has published a message.

// keptSubscriber has subscribed to "orders" at its only broker.
type keptSubscriber struct {
	*subscriber.Subscriber
	broker    *brokertest.Broker
	events    eventlog.Log
	orders    *subscriber.Subscription
	isCut     atomic.Bool          // dials fail
	publisher *publisher.Publisher // nil if it only receives
	count     int                  // of the orders that were published
}

// withKeptSubscriber runs a test in virtual time, for a subscriber that only receives and for one that also publishes.
func withKeptSubscriber(t *testing.T, test func(*testing.T, *keptSubscriber)) {
	for name, hasPublished := range map[string]bool{"only receives": false, "has published": true} {
		t.Run(name, func(t *testing.T) {
			virtualtime.Test(t, func(t *testing.T) {
				// The broker's timers continue during the test kit's Freeze, so its PINGs would close the connection.
				b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{PingInterval: time.Hour}})
				s := &keptSubscriber{broker: b}
				cfg := subscriber.Config{Dial: s.dial, OnEvent: s.events.Add}
				s.Subscriber = testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), b.URL(), cfg))
				defer s.Close()
				s.orders = testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("orders"))
				if hasPublished {
					s.publisher = testenv.MustGet[*publisher.Publisher](t)(publisher.From(s.Subscriber))
					testenv.Must(t, s.publisher.Publish(t.Context(), "started", nil))
				}
				testenv.Must(t, s.Flush(t.Context()))
				test(t, s)
			})
		})
	}
}

func (s *keptSubscriber) dial(ctx context.Context, network, address string) (net.Conn, error) {
	if s.isCut.Load() {
		return nil, errors.New("no route to host")
	}
	return s.broker.Dial(ctx, network, address)
}

// publishFor publishes an order at the broker every 5 s. A subscriber that has published does so again, and must not block.
func (s *keptSubscriber) publishFor(t *testing.T, length time.Duration) {
	t.Helper()
	for range length / (5 * time.Second) {
		s.count++
		s.broker.Publish(t, "orders", []byte(strconv.Itoa(s.count)))
		began := time.Now()
		if s.publisher != nil {
			testenv.Must(t, s.publisher.Publish(t.Context(), "status", nil))
		}
		if took := time.Since(began); took > 0 {
			t.Fatalf("Publish has blocked for %v", took)
		}
		time.Sleep(5 * time.Second)
	}
}

// wantAllOrders checks that the first connection has brought each order.
func (s *keptSubscriber) wantAllOrders(t *testing.T) {
	t.Helper()
	if s.events.Nth(t, subscriber.EventResumed, 1).Deaf() > 0 {
		t.Fatalf("the connection was replaced:\n%v", &s.events)
	}
	for i, m := range take(t, s.orders, s.count) {
		if want := strconv.Itoa(i + 1); string(m.Data) != want {
			t.Fatalf("got order %s, want %s", m.Data, want)
		}
	}
}

func TestLongHangCostsNothing(t *testing.T) {
	withKeptSubscriber(t, func(t *testing.T, s *keptSubscriber) {
		s.broker.Freeze(t)
		s.publishFor(t, 10*time.Minute)
		s.broker.Thaw(t)
		s.wantAllOrders(t)
	})
}

func TestLongOutageCostsNothing(t *testing.T) {
	withKeptSubscriber(t, func(t *testing.T, s *keptSubscriber) {
		s.broker.BlackHole(t, brokertest.Both)
		s.publishFor(t, 3*time.Minute)
		s.broker.Heal(t)
		s.wantAllOrders(t)
	})
}

// New connections work again, but TCP repeats the data of the old one only 40 s later.
func TestWaitsForTCPAfterAnOutage(t *testing.T) {
	withKeptSubscriber(t, func(t *testing.T, s *keptSubscriber) {
		old := s.broker.AwaitConnect(t)
		old.BlackHole(t, brokertest.Both)
		s.isCut.Store(true)
		s.publishFor(t, time.Minute)
		s.isCut.Store(false)
		s.publishFor(t, 40*time.Second)
		old.Heal(t)
		s.wantAllOrders(t)
	})
}

func TestHungBrokerIsKilled(t *testing.T) {
	withKeptSubscriber(t, func(t *testing.T, s *keptSubscriber) {
		s.broker.Freeze(t)
		s.publishFor(t, 3*time.Minute)
		s.broker.Kill(t)
		s.broker.Restart(t)
		if s.events.Nth(t, subscriber.EventResumed, 1).Deaf() < 3*time.Minute {
			t.Errorf("the deaf window does not cover the hang:\n%v", &s.events)
		}
		s.broker.Publish(t, "orders", []byte("new"))
		if got := string(take(t, s.orders, 1)[0].Data); got != "new" {
			t.Errorf("got order %s, want the new one", got)
		}
	})
}

// The broker closes the connection during the outage. Its backlog then arrives just before the close, and shows no recovery.
func TestBacklogOfAClosedConnection(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		b := brokertest.Start(t, brokertest.Config{Broker: broker.Config{PingInterval: 2 * time.Second}})
		s := &keptSubscriber{broker: b}
		s.Subscriber = connect(t, b.URL(), subscriber.Config{Dial: s.dial, OnEvent: s.events.Add})
		s.orders = testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("orders"))
		testenv.Must(t, s.Flush(t.Context()))
		p := testenv.MustGet[*publisher.Publisher](t)(publisher.From(s.Subscriber))
		b.BlackHole(t, brokertest.Both)
		s.isCut.Store(true)
		s.events.Next(t, subscriber.EventLost)
		testenv.Must(t, p.Publish(t.Context(), "orders", []byte("held")))
		time.Sleep(20 * time.Second)
		b.Heal(t)
		s.isCut.Store(false)

		if e := s.events.Next(t, subscriber.EventResumed); e.Deaf() < 20*time.Second {
			t.Errorf("want a deaf window for the whole outage: %v", e)
		}
		if m := take(t, s.orders, 1)[0]; string(m.Data) != "held" {
			t.Errorf("got %q", m.Data)
		}
	})
}
