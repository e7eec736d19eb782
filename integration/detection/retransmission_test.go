//go:build slow

package detection_test

import (
	"testing"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// The network drops large packets, again and again. Small packets after them arrive, and wait in the kernel. The client
// reports that as the cause of its stale connection. It keeps the connection while it has no other one. So it misses no
// message when large packets pass again.
func TestNewMessagesWaitForLostOnes(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		s := loseSegment(t, mode, broker)
		testenv.Must(t, s.host.Impair(fault.FromHost, fault.Impairment{}))
		s.got.Await(t, 1)
		if list := s.got.List(t); len(list) != 2 || list[0] != 0 {
			t.Errorf("received %v, want 0 and 1", list)
		}
		if resumed := s.Events.Await(t, 0, subscriber.EventResumed); resumed.Deaf() != 0 {
			t.Errorf("event %v", resumed.Event)
		}
	})
}

// The data that waits in the kernel can never be read. So it must not keep the connection open once a server answers.
func TestLostSegmentNeverArrives(t *testing.T) {
	t.Parallel()
	rig.Each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		s := loseSegment(t, mode, broker)
		s.gate.Set(true)
		if resumed := s.Events.Await(t, 0, subscriber.EventResumed); resumed.Deaf() == 0 {
			t.Errorf("event %v", resumed.Event)
		}
	})
}

// stalled is a subscriber with CauseStalled. It cannot dial until its gate opens.
type stalled struct {
	*rig.Listener
	host *fault.Host
	gate *rig.Gate
	got  *rig.Numbers
}

func loseSegment(t *testing.T, mode fault.Mode, broker string) stalled {
	h := rig.NewHost(t, mode, broker)
	host, err := h.Site.Host()
	testenv.Must(t, err)
	g := new(rig.Gate)
	l := rig.Listen(t, h, subscriber.Config{Dial: g.Dial})
	got := l.Collect(t, "numbers", "")
	p, err := publisher.Connect(t.Context(), h.URL(), publisher.Config{KeepTrying: true, Heartbeat: heartbeat.Within(testenv.Patience)})
	testenv.Must(t, err)
	t.Cleanup(func() { p.Close() })

	g.Set(false)
	h.BeginFault()
	testenv.Must(t, host.Impair(fault.FromHost, fault.Impairment{MTU: 1400})) // a login passes
	// This message needs two packets. The first one is dropped, and the second one is small enough.
	testenv.Must(t, p.Publish(t.Context(), "numbers", append([]byte("0 "), make([]byte, 1600)...)))
	testenv.Must(t, p.Publish(t.Context(), "numbers", []byte("1")))
	lost := l.Events.Await(t, 0, subscriber.EventLost)
	rig.CheckStale(t, "subscriber", lost)
	rig.CheckCause(t, "subscriber", lost, subscriber.CauseStalled)
	return stalled{l, host, g, got}
}
