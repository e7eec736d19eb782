package integration_test

import (
	"testing"

	"vigil/heartbeat"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// The network drops large packets, again and again. Small packets after them arrive, and wait in the kernel. The client
// reports that as the cause of its stale connection. It keeps the connection while it has no other one. So it misses no
// message when large packets pass again.
func TestNewMessagesWaitForLostOnes(t *testing.T) {
	t.Parallel()
	each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		s := loseSegment(t, mode, broker)
		testenv.Must(t, s.host.Impair(fault.FromHost, fault.Impairment{}))
		s.got.await(t, 1)
		if list := s.got.list(t); len(list) != 2 || list[0] != 0 {
			t.Errorf("received %v, want 0 and 1", list)
		}
		if resumed := s.events.await(t, 0, subscriber.EventResumed); resumed.Deaf() != 0 {
			t.Errorf("event %v", resumed.Event)
		}
	})
}

// The data that waits in the kernel can never be read. So it must not keep the connection open once a server answers.
func TestLostSegmentNeverArrives(t *testing.T) {
	t.Parallel()
	each(t, []fault.Mode{fault.PacketsDropped}, func(t *testing.T, mode fault.Mode, broker string) {
		s := loseSegment(t, mode, broker)
		s.gate.set(true)
		if resumed := s.events.await(t, 0, subscriber.EventResumed); resumed.Deaf() == 0 {
			t.Errorf("event %v", resumed.Event)
		}
	})
}

// stalled is a subscriber with CauseStalled. It cannot dial until its gate opens.
type stalled struct {
	*listener
	host *fault.Host
	gate *gate
	got  *numbers
}

func loseSegment(t *testing.T, mode fault.Mode, broker string) stalled {
	h := newHost(t, mode, broker)
	host, err := h.site.Host()
	testenv.Must(t, err)
	g := new(gate)
	l := listen(t, h, subscriber.Config{Dial: g.dial})
	got := l.collect(t, "numbers", "")
	p, err := publisher.Connect(t.Context(), h.url(), publisher.Config{KeepTrying: true, Heartbeat: heartbeat.Within(patience)})
	testenv.Must(t, err)
	t.Cleanup(func() { p.Close() })

	g.set(false)
	h.beginFault()
	testenv.Must(t, host.Impair(fault.FromHost, fault.Impairment{MTU: 1400})) // a login passes
	// This message needs two packets. The first one is dropped, and the second one is small enough.
	testenv.Must(t, p.Publish(t.Context(), "numbers", append([]byte("0 "), make([]byte, 1600)...)))
	testenv.Must(t, p.Publish(t.Context(), "numbers", []byte("1")))
	lost := l.events.await(t, 0, subscriber.EventLost)
	checkStale(t, "subscriber", lost)
	checkCause(t, "subscriber", lost, subscriber.CauseStalled)
	return stalled{l, host, g, got}
}
