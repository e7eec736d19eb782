package integration_test

import (
	"crypto/tls"
	"slices"
	"testing"
	"time"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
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
		each(t, bothModes, func(t *testing.T, mode fault.Mode, broker string) {
			testCrashMissesNothing(t, newHost(t, mode, broker), nil)
		})
	})
	t.Run("TLS", func(t *testing.T) {
		t.Parallel()
		each(t, bothModes, func(t *testing.T, mode fault.Mode, broker string) {
			h, trust := newSecuredHost(t, mode, broker)
			testCrashMissesNothing(t, h, trust)
		})
	})
}

func testCrashMissesNothing(t *testing.T, h *host, trust *tls.Config) {
	// The clients return in random order. So a publisher that did not wait would be the last only once in six runs.
	listeners := make([]*listener, 5)
	received := make([]*numbers, len(listeners))
	for i := range listeners {
		listeners[i] = listen(t, h, subscriber.Config{TLS: trust})
		received[i] = listeners[i].collectWith(t, "numbers", subscriber.DropRepeats(1<<20, patience))
	}
	f := startFeed(t, h, publisher.Config{TLS: trust, Confirmed: true}, "numbers", 1, 0)
	for _, got := range received {
		got.await(t, 100)
	}

	h.vanish(t)
	lastPong := f.events.await(t, 0, publisher.EventLost).Loss.Evidence.LastHeard
	time.Sleep(time.Until(lastPong.Add(5 * time.Second))) // the length of the fault
	h.comeBack(t)
	sendsAt := f.events.awaitDeaf(t, 0).At.Add(documentedWait)
	for _, got := range received {
		got.await(t, f.next())
	}
	total := f.finish(t)

	for i, got := range received {
		got.await(t, total-1)
		checkOrder(t, "a subscriber", got)
		checkMissed(t, "a subscriber", got, f, listeners[i])
		// A busy machine can delay a login for longer than the publisher waits. Package client checks the times exactly.
		if late := listeners[i].events.awaitDeaf(t, 0).At.Sub(sendsAt); late > 0 && !testenv.Long() {
			t.Logf("subscriber %d has returned %v after the publisher's wait", i, late)
			continue
		}
		checkMissedOnlyBefore(t, lastPong, got, f)
	}
}

// checkMissedOnlyBefore checks that each number of the feed has arrived, unless it was published before the given time.
func checkMissedOnlyBefore(t *testing.T, limit time.Time, got *numbers, f *feed) {
	t.Helper()
	list := got.list(t)
	for n, publishedAt := range f.at {
		_, hasArrived := slices.BinarySearch(list, n)
		if !hasArrived && publishedAt.After(limit) {
			t.Errorf("number %d is missing, although the old broker cannot have confirmed it:\n%s", n, &f.events)
			return
		}
	}
	t.Logf("%d of %d numbers have arrived", len(list), len(f.at))
}
