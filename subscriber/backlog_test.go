package subscriber_test

import (
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// eachOrderedReader runs test for each reader that keeps the order, and for each kind of stream that it can read.
func eachOrderedReader(t *testing.T, test func(t *testing.T, s shop, replay subscriber.Option)) {
	for name, c := range map[string]struct {
		stream publisher.StreamConfig
		option subscriber.ReplayOption
	}{
		"Replay":                  {option: subscriber.FromBeginning()},
		"Durable":                 {option: subscriber.Durable("cache")},
		"Durable in a work queue": {publisher.StreamConfig{WorkQueue: true}, subscriber.Durable("cache")},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, startShop(t, c.stream), subscriber.Replay(c.option)) })
		})
	}
}

func expectBacklog(t *testing.T, orders *subscriber.Subscription, want int64) {
	t.Helper()
	if n, isKnown := orders.Backlog(); n != want || !isKnown {
		t.Fatalf("the backlog is %d, %v; want %d, true", n, isKnown, want)
	}
}

func handleAll(t *testing.T, orders *subscriber.Subscription) {
	go func() {
		for range orders.Messages(t.Context()) {
		}
	}()
}

func TestBacklogCountsOnlyTheOwnSubject(t *testing.T) {
	eachOrderedReader(t, func(t *testing.T, s shop, replay subscriber.Option) {
		const old = 300 // more than Durable prefetches
		for range old {
			s.store(t, "orders.new", 1)
			s.store(t, "orders.paid", 1)
		}
		orders, left := s.read(t, subscriber.Config{}, replay), old
		for m, err := range orders.Messages(within(t)) {
			testenv.Must(t, err)
			expectBacklog(t, orders, int64(left))
			if left--; m.Backlog() != left {
				t.Fatalf("%d messages follow, but the message says %d", left, m.Backlog())
			}
			if left == 0 {
				break
			}
		}
		handleAll(t, orders) // after a break, Durable passes the last message again
		time.Sleep(time.Second)
		expectBacklog(t, orders, 0)
	})
}

func TestBacklogEndsAfterAPurge(t *testing.T) {
	eachOrderedReader(t, func(t *testing.T, s shop, replay subscriber.Option) {
		s.store(t, "orders.new", 300)
		orders := s.read(t, subscriber.Config{}, replay, subscriber.MaxPending(100, 0))
		expectBacklog(t, orders, 300)
		testenv.MustGet[*publisher.Msg](t)(s.pub.Request(t.Context(), "$JS.API.STREAM.PURGE.orders", nil))
		handleAll(t, orders)
		time.Sleep(10 * time.Second)
		expectBacklog(t, orders, 0)
	})
}

func TestBacklogIsNotZeroInAnOutage(t *testing.T) {
	eachOrderedReader(t, func(t *testing.T, s shop, replay subscriber.Option) {
		orders := s.read(t, subscriber.Config{Name: "cache"}, replay)
		expectBacklog(t, orders, 0)
		s.Client("cache").Crash(t)
		s.RefuseConnects(t)
		s.store(t, "orders.new", 3)
		time.Sleep(5 * time.Second)
		if n, isKnown := orders.Backlog(); n == 0 && isKnown {
			t.Fatal("the reader claims to have caught up")
		}
		s.Heal(t)
		time.Sleep(30 * time.Second)
		expectBacklog(t, orders, 3)
	})
}

func TestIdleProgramKnowsTheBacklogOfASharedDurable(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		s := startShop(t, publisher.StreamConfig{})
		mayFinish := make(chan struct{})
		var programs []*subscriber.Subscription
		for range 2 {
			orders := s.read(t, subscriber.Config{}, subscriber.Replay(subscriber.Durable("billing")))
			programs = append(programs, orders)
			go func() {
				for range orders.Messages(t.Context()) {
					<-mayFinish
				}
			}()
		}
		time.Sleep(time.Second)
		s.store(t, "orders.new", 5)
		time.Sleep(time.Second) // a heartbeat shows the delivery to the other program
		for range 100 {
			for _, orders := range programs {
				if n, isKnown := orders.Backlog(); n == 0 && isKnown {
					t.Error("a program claims that all messages are handled")
				}
			}
			time.Sleep(30 * time.Millisecond)
		}
		close(mayFinish)
		time.Sleep(4 * time.Second)
		for _, orders := range programs {
			expectBacklog(t, orders, 0)
		}
	})
}

func TestBacklogHasAJobThatWaitsAfterRetry(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 3, 1)
		_, jobs := p.program(t, func(m *subscriber.Msg) {
			if m.Sequence == 1 && m.Deliveries == 1 {
				testenv.Must(t, m.Retry(time.Minute))
			}
		}, asWorkers)
		for range 5 { // neither a check nor a later job hides it
			time.Sleep(time.Second)
			expectBacklog(t, jobs, 1)
			time.Sleep(10 * time.Second)
			p.fill(t, "a", 1, 1)
		}
		time.Sleep(6 * time.Second)
		expectBacklog(t, jobs, 0)
	})
}

func TestBacklogForgetsRetriesThatOthersHaveFinished(t *testing.T) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		_, failing := p.program(t, func(m *subscriber.Msg) { _ = m.Retry(50 * time.Millisecond) }, asWorkers)
		p.program(t, func(*subscriber.Msg) {}, asWorkers)
		for range 20 {
			p.fill(t, "a", 1, 1)
			time.Sleep(200 * time.Millisecond)
		}
		if n, _ := failing.Backlog(); n > 1 {
			t.Errorf("the backlog is %d, but the other worker has kept up", n)
		}
		time.Sleep(21 * time.Second)
		expectBacklog(t, failing, 0)
	})
}
