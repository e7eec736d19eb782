//go:build slow

package detection_test

import (
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// Only the network to the broker is cut. TCP soon stops sending more, because nothing is acknowledged. But the broker
// sends the same data again, which shows that it is alive.
func TestCutToTheBroker(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewFeedingHost(t, mode, broker, "numbers")
		l := rig.Listen(t, h, subscriber.Config{})
		got := l.Collect(t, "numbers", "")
		got.Await(t, 100)

		h.BeginFault()
		testenv.Must(t, h.Site.Cut(fault.ToHost))
		cut := time.Now()
		lost := l.Events.Await(t, 0, subscriber.EventLost)
		// On a slow machine, the broker's kernel may already wait for acknowledgements, and send nothing.
		rig.CheckCause(t, "subscriber", lost, subscriber.CauseUnheard, subscriber.CauseHostGone)
		t.Logf("detected after %v: %v; %+v", lost.ReceivedAt.Sub(cut), lost.Loss, lost.Loss.TCP)
		testenv.Must(t, h.Site.Mend())
		place := len(got.List(t))
		l.Events.Await(t, 0, subscriber.EventResumed)
		testenv.Eventually(t, "more numbers", func() bool { return len(got.List(t)) > place })
	})
}

// Only the network from the broker is cut. Afterwards Vigil's broker reports that it received every probe.
func TestCutFromTheBroker(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		l := rig.Listen(t, h, subscriber.Config{NoStandby: true}) // so that it connects again
		l.AwaitHeartbeat(t)                                       // so that both have received data
		h.BeginFault()
		testenv.Must(t, h.Site.Cut(fault.FromHost))
		lost := l.Events.Await(t, 0, subscriber.EventLost)
		rig.CheckStale(t, "subscriber", lost)
		testenv.Must(t, h.Site.Mend())
		resumed := l.Events.Await(t, 0, subscriber.EventResumed)
		// internal/client checks for which times the event names the direction.
		if reported := !resumed.PeerHeard.IsZero(); reported != (broker == lab.Vigil) {
			t.Errorf("the broker reported when it last received data: %v; %v", reported, resumed)
		}
		t.Log(resumed.Event)
	})
}
