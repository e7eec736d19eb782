package stale

import (
	"testing"
	"time"

	"vigil/heartbeat"
)

func TestPeerCheck(t *testing.T) {
	const second, rate = time.Second, 100_000 // bytes per second
	bytesAt := func(d time.Duration) int64 { return int64(d.Seconds() * rate) }
	for _, c := range []struct {
		name string
		// activity returns acked and queued after a time in which nothing was received.
		activity func(time.Duration) (acked, queued int64)
		lastSign time.Duration // of life
	}{
		{"idle", func(time.Duration) (int64, int64) { return 0, 0 }, 0},
		{"the kernel of a stopped hub acknowledges", func(d time.Duration) (int64, int64) { return bytesAt(d), bytesAt(d) + 500 }, 0},
		{"full socket without progress", func(time.Duration) (int64, int64) { return 0, 3e6 }, 0},
		{"slow connection", func(d time.Duration) (int64, int64) { return min(bytesAt(d), 3e6), 3e6 }, 30 * second},
		{"slow connection that is cut", func(d time.Duration) (int64, int64) { return bytesAt(min(d, 10*second)), 3e6 }, 10 * second},
	} {
		start := time.Unix(1e9, 0)
		check := NewPeerCheck(2*second, start)
		now := start
		for now.Sub(start) < time.Minute {
			a := PeerActivity{LastRead: start}
			a.Acked, a.Queued = c.activity(now.Sub(start))
			action, next := check.Step(now, a)
			if action == heartbeat.Dead {
				break
			}
			now = next
		}
		if silence := now.Sub(start) - c.lastSign; silence < 3*second/2 || silence > 2*second {
			t.Errorf("%s: stale %v after the last sign of life, want 1.5 to 2 s", c.name, silence)
		}
	}
}

// A peer is not stale while its data waits for a busy broker.
func TestPeerCheckWithUnreadData(t *testing.T) {
	start := time.Unix(1e9, 0)
	check := NewPeerCheck(2*time.Second, start)
	for now, action := start, heartbeat.Action(0); now.Sub(start) < time.Minute; {
		if action, now = check.Step(now, PeerActivity{LastRead: start, Unread: true}); action == heartbeat.Dead {
			t.Fatalf("stale after %v", now.Sub(start))
		}
	}
}

// The peer answers a PING on an idle connection. The next PING waits for 10 s after other output.
func TestPeerCheckCountsProgressBeforeEachPing(t *testing.T) {
	start := time.Unix(1e9, 0)
	check := NewPeerCheck(2*time.Second, start)
	action, now := check.Step(start.Add(900*ms), PeerActivity{LastRead: start})
	if action != heartbeat.Probe {
		t.Fatalf("got %v, want a PING", action)
	}
	for answered := now; now.Sub(answered) < 10*time.Second; {
		action, now = check.Step(now, PeerActivity{LastRead: answered, Acked: now.Sub(answered).Milliseconds(), Queued: 10_000})
		if action == heartbeat.Dead {
			t.Fatalf("stale %v after the answer", now.Sub(answered))
		}
	}
}
