package guard_test

import (
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/guard"
	"vigil/internal/testenv"
)

// Each barrier runs after the messages before it. The handler blocks until all are queued.
func TestBarrierWaitsForHandler(t *testing.T) {
	t.Parallel()
	url := startServer(t, server.Options{}).ClientURL()
	for _, isGuarded := range []bool{false, true} {
		nc, _ := connectWith(t, url, guard.Config{Heartbeat: never})
		var handled atomic.Int64
		proceed, seen := make(chan struct{}), make(chan int64, 10)
		handler := func(*nats.Msg) {
			<-proceed
			handled.Add(1)
		}
		if isGuarded {
			testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", handler))
		} else {
			testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("numbers", handler))
		}
		testenv.MustGet[*nats.Subscription](t)(nc.Subscribe("idle", handler))
		for _, n := range []int{1, 0, 999} {
			publishNumbers(t, nc, n)
			testenv.Must(t, nc.Barrier(func() { seen <- handled.Load() }))
		}
		publishNumbers(t, nc, 1000)
		testenv.Must(t, nc.Barrier(nc.Close))
		close(proceed)
		for _, want := range []int64{1, 1, 1000} {
			if got := testenv.Await(t, "the barrier", seen); got < want {
				t.Errorf("guard.Subscribe %v: a barrier has run after %d messages, want %d", isGuarded, got, want)
			}
		}
		testenv.Eventually(t, "the last barrier", nc.IsClosed)
		if n := handled.Load(); n != 2000 {
			t.Errorf("guard.Subscribe %v: %d messages were handled before Close, want 2000", isGuarded, n)
		}
	}
}

func TestBarrierRunsAfterUnsubscribe(t *testing.T) {
	t.Parallel()
	nc, _ := connectWith(t, startServer(t, server.Options{}).ClientURL(), guard.Config{Heartbeat: never})
	proceed, passed := make(chan struct{}), make(chan struct{})
	sub := testenv.MustGet[*guard.Subscription](t)(guard.Subscribe(nc, "numbers", func(*nats.Msg) { <-proceed }))
	publishNumbers(t, nc, 10)
	testenv.Must(t, nc.Barrier(func() { close(passed) }))
	publishNumbers(t, nc, 10)
	testenv.Must(t, sub.Unsubscribe())
	close(proceed)
	testenv.Await(t, "the barrier", passed)
}

func TestBlockedBarrierDoesNotStopChannel(t *testing.T) {
	t.Parallel()
	nc, _ := connectWith(t, startServer(t, server.Options{}).ClientURL(), guard.Config{Heartbeat: never})
	messages := make(chan *nats.Msg, 1)
	testenv.MustGet[*guard.Subscription](t)(guard.ChanSubscribe(nc, "numbers", messages))
	testenv.Must(t, nc.Barrier(func() { <-t.Context().Done() }))
	publishNumbers(t, nc, 1)
	testenv.Await(t, "the message", messages)
}
