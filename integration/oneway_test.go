package integration_test

import (
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/subscriber"
)

// Only the network to the broker is cut. TCP soon stops sending more, because nothing is acknowledged. But the broker
// sends the same data again, which shows that it is alive.
func TestCutToTheBroker(t *testing.T) {
	t.Parallel()
	each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := newFeedingHost(t, mode, broker, "numbers")
		l := listen(t, h, subscriber.Config{})
		got := l.collect(t, "numbers", "")
		got.await(t, 100)

		h.beginFault()
		testenv.Must(t, h.site.Cut(fault.ToHost))
		cut := time.Now()
		lost := l.events.await(t, 0, subscriber.EventLost)
		// On a slow machine, the broker's kernel may already wait for acknowledgements, and send nothing.
		checkCause(t, "subscriber", lost, subscriber.CauseUnheard, subscriber.CauseHostGone)
		t.Logf("detected after %v: %v; %+v", lost.ReceivedAt.Sub(cut), lost.Loss, lost.Loss.TCP)
		testenv.Must(t, h.site.Mend())
		place := len(got.list(t))
		l.events.await(t, 0, subscriber.EventResumed)
		testenv.Eventually(t, "more numbers", func() bool { return len(got.list(t)) > place })
	})
}

// Only the network from the broker is cut. Afterwards Vigil's broker reports that it received every probe.
func TestCutFromTheBroker(t *testing.T) {
	t.Parallel()
	each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		l := listen(t, h, subscriber.Config{NoStandby: true}) // so that it connects again
		l.awaitHeartbeat(t)                                   // so that both have received data
		h.beginFault()
		testenv.Must(t, h.site.Cut(fault.FromHost))
		lost := l.events.await(t, 0, subscriber.EventLost)
		checkStale(t, "subscriber", lost)
		testenv.Must(t, h.site.Mend())
		resumed := l.events.await(t, 0, subscriber.EventResumed)
		// internal/client checks for which times the event names the direction.
		if reported := !resumed.PeerHeard.IsZero(); reported != (broker == lab.Vigil) {
			t.Errorf("the broker reported when it last received data: %v; %v", reported, resumed)
		}
		t.Log(resumed.Event)
	})
}
