package integration_test

import (
	"slices"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// If the network is cut, and works again before the heartbeat's bound, no connection is lost and no message is missed.
func TestCutAndRepair(t *testing.T) {
	t.Parallel()
	rig.Each(t, rig.BothModes, func(t *testing.T, mode fault.Mode, broker string) {
		h := rig.NewHost(t, mode, broker)
		// The bound is so long that even a slow machine ends the cut in time.
		patient := heartbeat.Within(testenv.Patience)
		l := rig.Listen(t, h, subscriber.Config{Heartbeat: patient})
		got := l.Collect(t, "numbers", "")
		f := rig.StartFeed(t, h, publisher.Config{Heartbeat: patient}, "numbers", 1, 0)
		got.Await(t, 100)
		for _, dir := range []fault.Direction{fault.Both, fault.ToHost, fault.FromHost} {
			testenv.Must(t, h.Site.Cut(dir))
			time.Sleep(300 * time.Millisecond) // the length of the fault
			testenv.Must(t, h.Site.Mend())
			got.Await(t, f.Next()+200)
		}
		total := f.Finish(t)
		got.Await(t, total-1)
		for who, d := range map[string]*rig.EventLog{"subscriber": &l.Events, "publisher": &f.Events} {
			if len(d.All(subscriber.EventLost)) > 0 {
				t.Errorf("the %s closed its connection although the cuts were short:\n%s", who, d)
			}
		}
		if list := got.List(t); len(list) != total || !slices.IsSorted(list) {
			t.Errorf("%d of %d numbers came, in order: %v", len(list), total, slices.IsSorted(list))
		}
	})
}
