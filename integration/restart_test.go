package integration_test

import (
	"crypto/tls"
	"slices"
	"testing"
	"time"

	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// documentedWait is how long the manual says that a publisher waits for subscribers.
const documentedWait = 750 * time.Millisecond

// The broker's machine crashes without a FIN, and is back 5 s later. With Confirmed and DropRepeats, each subscriber gets
// each message once and in order. It may miss only messages that the broker had confirmed and not yet delivered.
func TestCrashMissesNothing(t *testing.T) {
	t.Parallel()
	t.Run("plain", func(t *testing.T) {
		t.Parallel()
		rig.Each(t, rig.BothModes, func(t *testing.T, mode fault.Mode, broker string) {
			testCrashMissesNothing(t, rig.NewHost(t, mode, broker), nil)
		})
	})
	t.Run("TLS", func(t *testing.T) {
		t.Parallel()
		rig.Each(t, rig.BothModes, func(t *testing.T, mode fault.Mode, broker string) {
			h, trust := rig.NewSecuredHost(t, mode, broker)
			testCrashMissesNothing(t, h, trust)
		})
	})
}

func testCrashMissesNothing(t *testing.T, h *rig.Host, trust *tls.Config) {
	// The clients return in random order. So a publisher that did not wait would be the last only once in six runs.
	listeners := make([]*rig.Listener, 5)
	received := make([]*rig.Numbers, len(listeners))
	for i := range listeners {
		listeners[i] = rig.Listen(t, h, subscriber.Config{TLS: trust})
		received[i] = listeners[i].CollectWith(t, "numbers", subscriber.DropRepeats(1<<20, testenv.Patience))
	}
	f := rig.StartFeed(t, h, publisher.Config{TLS: trust, Confirmed: true}, "numbers", 1, 0)
	for _, got := range received {
		got.Await(t, 100)
	}

	h.Vanish(t)
	lastPong := f.Events.Await(t, 0, publisher.EventLost).Loss.Evidence.LastHeard
	time.Sleep(time.Until(lastPong.Add(5 * time.Second))) // the length of the fault
	h.ComeBack(t)
	sendsAt := f.Events.AwaitDeaf(t, 0).At.Add(documentedWait)
	for _, got := range received {
		got.Await(t, f.Next())
	}
	total := f.Finish(t)

	for i, got := range received {
		got.Await(t, total-1)
		rig.CheckOrder(t, "a subscriber", got)
		rig.CheckMissed(t, "a subscriber", got, f, listeners[i])
		// A busy machine can delay a login for longer than the publisher waits. Package client checks the times exactly.
		if late := listeners[i].Events.AwaitDeaf(t, 0).At.Sub(sendsAt); late > 0 && !testenv.Long() {
			t.Logf("subscriber %d has returned %v after the publisher's wait", i, late)
			continue
		}
		checkMissedOnlyBefore(t, lastPong, got, f)
	}
}

// checkMissedOnlyBefore checks that each number of the feed has arrived, unless it was published before the given time.
func checkMissedOnlyBefore(t *testing.T, limit time.Time, got *rig.Numbers, f *rig.Feed) {
	t.Helper()
	list := got.List(t)
	for n, publishedAt := range f.At {
		_, hasArrived := slices.BinarySearch(list, n)
		if !hasArrived && publishedAt.After(limit) {
			t.Errorf("number %d is missing, although the old broker cannot have confirmed it:\n%s", n, &f.Events)
			return
		}
	}
	t.Logf("%d of %d numbers have arrived", len(list), len(f.At))
}
