package subscriber_test

import (
	"context"
	"net"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/health"
	"vigil/heartbeat"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/subscriber"
)

// lateSub is a subscriber whose stale connection has been in use again for a second. Its new SUB is still on its way.
type lateSub struct {
	*subscriber.Subscriber
	broker *brokertest.Broker
	link   *brokertest.Target
	events eventlog.Log
	old    *subscriber.Subscription
}

const lateSubOutage = 4 * time.Second

func startLateSub(t *testing.T, b *brokertest.Broker, urls string, config subscriber.Config) *lateSub {
	s := &lateSub{broker: b, link: b.Client("shop")}
	config.Name, config.OnEvent, config.Heartbeat = "shop", s.events.Add, heartbeat.Within(2*time.Second)
	s.Subscriber = connect(t, urls, config)
	s.old = testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("old"))
	testenv.Must(t, s.Flush(t.Context()))
	s.link.BlackHole(t, brokertest.ToBroker)
	b.BlackHole(t, brokertest.FromBroker)
	time.Sleep(lateSubOutage / 2)
	testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("new"))
	time.Sleep(lateSubOutage / 2)
	b.Heal(t)
	s.passMessages(t, liveness.MaxPongWait+time.Second)
	return s
}

// passMessages keeps the connection alive for the time d, and checks that the old subscription receives.
func (s *lateSub) passMessages(t *testing.T, d time.Duration) {
	for range d / (100 * time.Millisecond) {
		s.broker.Publish(t, "old", nil)
		take(t, s.old, 1)
		time.Sleep(100 * time.Millisecond)
	}
}

func (s *lateSub) wantNoResumed(t *testing.T) {
	t.Helper()
	synctest.Wait()
	if len(s.events.All(subscriber.EventResumed)) > 0 {
		t.Fatalf("resumed before the broker has the SUB:\n%v", &s.events)
	}
}

func TestOnlyTheEventWaitsForANewSubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		s := startLateSub(t, b, b.URL(), subscriber.Config{Dial: b.Dial})
		s.wantNoResumed(t)
		ready := httptest.NewRecorder()
		health.Handler(s.Subscriber).ServeHTTP(ready, httptest.NewRequest(http.MethodGet, "/readyz", nil))
		if _, deaf := s.Status().Deaf(); deaf || ready.Code != http.StatusOK {
			t.Errorf("deaf is %t, and /readyz answers %d", deaf, ready.Code)
		}

		s.link.Heal(t)
		e := s.events.Next(t, subscriber.EventResumed)
		if !e.DeafTo.Equal(time.Now()) || e.Deaf() < lateSubOutage+time.Second {
			t.Errorf("want a window for the whole outage, which ends now: %v", e)
		}
	})
}

func TestWaitForANewSubscriptionHasALimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		s := startLateSub(t, b, b.URL(), subscriber.Config{Dial: b.Dial})
		s.passMessages(t, lateSubOutage+liveness.MaxPongWait-100*time.Millisecond)
		s.wantNoResumed(t)
		s.passMessages(t, 200*time.Millisecond)
		if all := s.events.All(subscriber.EventResumed); len(all) != 1 || all[0].Deaf() < 2*lateSubOutage {
			t.Errorf("want one window, after the silence and a second:\n%v", &s.events)
		}
	})
}

// A second server begins to answer while the event waits. The subscriber changes to it only if its own is lost again,
// and then both windows together cover all the time.
func TestSecondServerDuringTheWaitForANewSubscription(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		first, second := brokertest.Start(t), brokertest.Start(t)
		second.Freeze(t)
		dial := func(ctx context.Context, network, address string) (net.Conn, error) {
			if strings.HasPrefix(address, "127.0.0.1:") {
				return first.Dial(ctx, network, address)
			}
			return second.Dial(ctx, network, address)
		}
		s := startLateSub(t, first, "nats://127.0.0.1:4222,nats://127.0.0.2:4222", subscriber.Config{Dial: dial})
		second.Thaw(t)
		s.passMessages(t, time.Second)
		s.wantNoResumed(t)

		first.Kill(t)
		earlier, later := s.events.Nth(t, subscriber.EventResumed, 1), s.events.Nth(t, subscriber.EventResumed, 2)
		if earlier.Deaf() < lateSubOutage || later.DeafFrom.After(earlier.DeafTo) || !strings.Contains(later.Server, "127.0.0.2") {
			t.Errorf("want two windows without a gap between them:\n%v", &s.events)
		}
		second.AwaitSubscribers(t, "new", 1)
	})
}

// Only a PONG confirms a subscription. So one without Flush gets a needless window until the heartbeat's next PING.
func TestSubscriptionWithoutFlushBeforeAnOutage(t *testing.T) {
	for _, c := range []struct {
		age       time.Duration
		isFlushed bool
		isBusy    bool // it receives a message every second
		hasWindow bool
	}{
		{age: time.Second, isFlushed: true},
		{age: 20 * time.Second, hasWindow: true},
		{age: 30 * time.Second},
		{age: 50 * time.Second, isBusy: true, hasWindow: true},
		{age: time.Minute, isBusy: true},
	} {
		synctest.Test(t, func(t *testing.T) {
			b, events := natstest.Start(t), new(eventlog.Log) // Vigil's broker would close the connection meanwhile
			s := connect(t, b.URL(), subscriber.Config{Dial: b.Dial, OnEvent: events.Add, Heartbeat: heartbeat.Within(time.Minute)})
			time.Sleep(time.Second)
			testenv.MustGet[*subscriber.Subscription](t)(s.Subscribe("orders"))
			if c.isFlushed {
				testenv.Must(t, s.Flush(t.Context()))
			}
			for range c.age / time.Second {
				time.Sleep(time.Second)
				if c.isBusy {
					b.Publish(t, "orders", nil)
				}
			}
			b.BlackHole(t, brokertest.Both)
			events.Next(t, subscriber.EventLost)
			b.Heal(t)
			if e := events.Next(t, subscriber.EventResumed); (e.Deaf() > 0) != c.hasWindow {
				t.Errorf("%+v: %v", c, e)
			}
		})
	}
}
