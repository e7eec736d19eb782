package integration_test

import (
	"slices"
	"testing"
	"time"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// If the network is cut, and works again before the heartbeat's bound, no connection is lost and no message is missed.
func TestCutAndRepair(t *testing.T) {
	t.Parallel()
	each(t, bothModes, func(t *testing.T, mode fault.Mode, broker string) {
		h := newHost(t, mode, broker)
		// The bound is so long that even a slow machine ends the cut in time.
		patient := heartbeat.Within(patience)
		l := listen(t, h, subscriber.Config{Heartbeat: patient})
		got := l.collect(t, "numbers", "")
		f := startFeed(t, h, publisher.Config{Heartbeat: patient}, "numbers", 1, 0)
		got.await(t, 100)
		for _, dir := range []fault.Direction{fault.Both, fault.ToHost, fault.FromHost} {
			testenv.Must(t, h.site.Cut(dir))
			time.Sleep(300 * time.Millisecond) // the length of the fault
			testenv.Must(t, h.site.Mend())
			got.await(t, f.next()+200)
		}
		total := f.finish(t)
		got.await(t, total-1)
		for who, d := range map[string]*eventLog{"subscriber": &l.events, "publisher": &f.events} {
			if len(d.All(subscriber.EventLost)) > 0 {
				t.Errorf("the %s closed its connection although the cuts were short:\n%s", who, d)
			}
		}
		if list := got.list(t); len(list) != total || !slices.IsSorted(list) {
			t.Errorf("%d of %d numbers came, in order: %v", len(list), total, slices.IsSorted(list))
		}
	})
}
