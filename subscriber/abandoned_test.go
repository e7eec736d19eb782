package subscriber_test

import (
	"runtime"
	"testing"
	"time"
	"weak"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// withFiveQueued runs a test whose function subscribe returns subscriptions with five queued messages.
func withFiveQueued(t *testing.T, test func(t *testing.T, r *cutReader, subscribe func() *subscriber.Subscription)) {
	onSlowPath(t, broker.Config{}, func(t *testing.T, p *slowPath) {
		p.fill(t, "a", 5, 1)
		r := newCutReader(t, p.url, p.dial)
		test(t, r, func() *subscriber.Subscription {
			s := replaying(t, r.Subscriber, "a", subscriber.FromBeginning())
			time.Sleep(time.Second)
			return s
		})
	})
}

func (r *cutReader) expectDrain(t *testing.T, want time.Duration, delivered int64) {
	t.Helper()
	began := time.Now()
	testenv.Must(t, r.Drain(within(t)))
	if took, stats := time.Since(began), r.Stats(); took.Round(time.Second) != want || stats.Delivered != delivered {
		t.Errorf("Drain took %v, with %d messages delivered; want %v and %d", took, stats.Delivered, want, delivered)
	}
}

func TestAbandonedSubscriptionIsReleased(t *testing.T) {
	withFiveQueued(t, func(t *testing.T, r *cutReader, subscribe func() *subscriber.Subscription) {
		s := subscribe()
		for range s.Messages(t.Context()) {
			testenv.Must(t, s.Unsubscribe())
			r.expectHang(t, true)
			break
		}
		r.expectHang(t, false)
		pointer := weak.Make(s)
		testenv.Must(t, subscribe().Unsubscribe()) // the connection's reader caches the last subscription
		runtime.GC()
		if pointer.Value() != nil {
			t.Error("the subscription is still in memory")
		}
		r.expectDrain(t, 0, 1)
	})
}

func TestDrainWaitsForALaterLoopUntilItEnds(t *testing.T) {
	withFiveQueued(t, func(t *testing.T, r *cutReader, subscribe func() *subscriber.Subscription) {
		s := subscribe()
		take(t, s, 1)
		testenv.Must(t, s.Unsubscribe())
		go func() {
			for range s.Messages(t.Context()) {
				time.Sleep(5 * time.Second)
				break
			}
		}()
		time.Sleep(time.Second)
		r.expectDrain(t, 4*time.Second, 2)
	})
}

func TestDrainWaitsForAChannelWhileItIsRead(t *testing.T) {
	withFiveQueued(t, func(t *testing.T, r *cutReader, subscribe func() *subscriber.Subscription) {
		var last <-chan *subscriber.Msg
		for range 5 {
			s := subscribe()
			testenv.Must(t, s.Unsubscribe())
			last = s.Channel()
		}
		r.expectHang(t, false)
		go func() {
			for range 3 {
				time.Sleep(time.Second)
				<-last
			}
		}()
		r.expectDrain(t, 5*time.Second, 3)
	})
}

func TestAbandonedSubscriptionIsDoneAfterDrain(t *testing.T) {
	withFiveQueued(t, func(t *testing.T, r *cutReader, subscribe func() *subscriber.Subscription) {
		first, second, third := subscribe(), subscribe(), subscribe()
		calls := map[string]<-chan struct{}{"before Unsubscribe": first.Done()}
		for _, s := range []*subscriber.Subscription{first, second, third} {
			testenv.Must(t, s.Unsubscribe())
		}
		calls["after Unsubscribe"] = second.Done()
		r.expectHang(t, false)
		r.expectDrain(t, 0, 0)
		calls["after Drain"] = third.Done()
		for when, done := range calls {
			select {
			case <-done:
			default:
				t.Errorf("Done was called %s, and its channel is still open", when)
			}
		}
	})
}
