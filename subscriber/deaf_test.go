package subscriber_test

import (
	"fmt"
	"slices"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// If messages are published faster than the connection to the subscriber can carry them, they are queued. All
// queued messages that are lost with the broker are within the deaf window.
func TestMissedOnASlowConnection(t *testing.T) {
	testenv.NeedAll(t)
	// Not parallel: virtual time advances only after each goroutine has run, which is slow among other tests.
	longest, percent := 8*time.Second, testenv.Pick[time.Duration](200, 200, 150)
	for _, every := range []time.Duration{5 * time.Millisecond, 8 * time.Millisecond, 20 * time.Millisecond} {
		for after := 50 * time.Millisecond; after < longest; after = after*percent/100 + 10*time.Millisecond {
			synctest.Test(t, func(t *testing.T) { missOnASlowWay(t, every, after, true) })
		}
	}
}

func TestMissedOnASlowSocket(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for _, after := range []time.Duration{100 * time.Millisecond, 700 * time.Millisecond, 2 * time.Second} {
		t.Run(fmt.Sprint(after), func(t *testing.T) {
			t.Parallel()
			missOnASlowWay(t, 5*time.Millisecond, after, false)
		})
	}
}

// missOnASlowWay publishes a message of 1 kB at this interval, over a connection of 1 Mbit/s, until the broker crashes.
func missOnASlowWay(t *testing.T, every, after time.Duration, virtual bool) {
	b := brokertest.Start(t)
	windows := make(chan subscriber.Event, 10)
	cfg := subscriber.Config{Name: "ours", OnEvent: func(e subscriber.Event) {
		if e.Kind == subscriber.EventResumed && e.Deaf() > 0 {
			windows <- e
		}
	}}
	if virtual {
		cfg.Dial = b.Dial
	}
	sub, err := subscriber.Connect(t.Context(), b.URL(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	var got []int // of the handler's goroutine until the subscriber has ended
	if _, err := sub.SubscribeFunc("n", func(m *subscriber.Msg) {
		n := 0
		_, _ = fmt.Sscan(string(m.Data[:8]), &n)
		got = append(got, n)
	}); err != nil {
		t.Fatal(err)
	}
	b.AwaitSubscribers(t, "n", 1)
	b.Client("ours").Bandwidth(t, 125_000)
	data := make([]byte, 1000)
	type span struct{ from, to time.Time }
	var sent []span // when each message was published
	tick := time.NewTicker(every)
	defer tick.Stop()
	for start := time.Now(); time.Since(start) < after; <-tick.C {
		copy(data, fmt.Sprintf("%-8d", len(sent)))
		from := time.Now()
		b.Publish(t, "n", data)
		sent = append(sent, span{from, time.Now()})
	}
	crashed := time.Now()
	b.Client("ours").Crash(t)
	var deaf []subscriber.Event // the last one is for the crash; a slow machine can cause others
	for len(deaf) == 0 || deaf[len(deaf)-1].DeafTo.Before(crashed) {
		select {
		case e := <-windows:
			deaf = append(deaf, e)
		case <-time.After(testenv.Patience):
			t.Fatal("the subscriber does not reconnect")
		}
	}
	if err := sub.Close(); err != nil {
		t.Fatal(err)
	}
	missed := 0
	for n, s := range sent {
		if slices.Contains(got, n) {
			continue
		}
		missed++
		if !slices.ContainsFunc(deaf, func(e subscriber.Event) bool { return !s.to.Before(e.DeafFrom) && !s.from.After(e.DeafTo) }) {
			t.Fatalf("one message each %v for %v: it missed what was published %v before the crash, and says: %v",
				every, after, crashed.Sub(s.from), deaf)
		}
	}
	if virtual && missed == 0 && every < 8*time.Millisecond {
		t.Error("nothing was missed: the way was not slow")
	}
}
