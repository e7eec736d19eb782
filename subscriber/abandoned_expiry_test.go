package subscriber_test

import (
	"runtime"
	"strings"
	"testing"
	"time"
	"weak"

	"vigil/internal/testenv"
	"vigil/subscriber"
)

// leaveChannels returns the channels of n subscriptions that have ended three minutes ago.
func leaveChannels(t *testing.T, n int, subscribe func() *subscriber.Subscription) (channels []<-chan *subscriber.Msg) {
	for range n {
		s := subscribe()
		channels = append(channels, s.Channel())
		testenv.Must(t, s.Unsubscribe())
	}
	time.Sleep(3 * time.Minute)
	return channels
}

func countMessages(channels []<-chan *subscriber.Msg) (n int) {
	for _, c := range channels {
		for range c {
			n++
		}
	}
	return n
}

func TestOnlySixteenAbandonedChannelsKeepTheirMessages(t *testing.T) {
	withFiveQueued(t, func(t *testing.T, r *cutReader, subscribe func() *subscriber.Subscription) {
		if n := countMessages(leaveChannels(t, 20, subscribe)); n != 16*5 {
			t.Errorf("the channels had %d messages, want %d", n, 16*5)
		}
		events := r.events.All(subscriber.EventSlowConsumer)
		if dropped := r.Stats().Dropped; dropped != 4*5 || len(events) != 4 {
			t.Errorf("%d messages dropped, with %d events; want 20 and 4", dropped, len(events))
		}
		for _, e := range events {
			text := e.Err.Error()
			if !strings.HasPrefix(text, "5 messages dropped") || !strings.Contains(text, "after Unsubscribe") || strings.Contains(text, "MaxPending") {
				t.Errorf("the event has the text %q", text)
			}
		}
	})
}

func TestAbandonedSubscriptionIsDoneAfterAMinute(t *testing.T) {
	withFiveQueued(t, func(t *testing.T, r *cutReader, subscribe func() *subscriber.Subscription) {
		s := subscribe()
		testenv.Must(t, s.Unsubscribe())
		began := time.Now()
		select {
		case <-s.Done():
		case <-time.After(2 * time.Minute):
		}
		if took := time.Since(began); took != time.Minute || s.Dropped() != 5 {
			t.Errorf("after %v, %d messages are dropped", took, s.Dropped())
		}
	})
}

func TestFinishedChannelIsFreedBeforeItsExpiry(t *testing.T) {
	withFiveQueued(t, func(t *testing.T, _ *cutReader, subscribe func() *subscriber.Subscription) {
		finish := func() weak.Pointer[subscriber.Subscription] {
			s := subscribe()
			channel := s.Channel()
			testenv.Must(t, s.Unsubscribe())
			for range channel {
			}
			return weak.Make(s)
		}
		first := finish()
		finish() // the connection's reader still refers to the latest subscription
		time.Sleep(10 * time.Second)
		runtime.GC()
		if first.Value() != nil {
			t.Error("the finished subscription is still in memory")
		}
	})
}
