package stale

import (
	"testing"
	"time"

	"vigil/internal/failover"
)

func TestPeerWait(t *testing.T) {
	const s = time.Second
	hub, other := failover.ServerID{Address: "a", ID: "1"}, failover.ServerID{Address: "b", ID: "2"}
	paused, cut := failover.TCP{Known: true}, failover.TCP{Known: true, Unacked: 3, Backoff: 2, SinceAck: 2 * s}
	for name, c := range map[string]struct {
		tcp     failover.TCP
		answers failover.ServerID // 3 s after the last data
		want    time.Duration     // since the last data
	}{
		"paused, alone":          {paused, failover.ServerID{}, 30 * s},
		"paused, another server": {paused, other, 8 * s},
		"cut, alone":             {cut, failover.ServerID{}, 7 * s},
		"cut, another server":    {cut, other, 3 * s},
		"cut, a new process":     {cut, failover.ServerID{Address: "a", ID: "3"}, 3 * s},
		"cut, the same server":   {cut, hub, 7 * s},
	} {
		start := time.Unix(1, 0)
		w := PeerWait{Began: start.Add(2 * s), DetectionTime: 2 * s}
		w.Old, w.SilentSince, w.MaxPause, w.Acknowledged = hub, start, 5*s, c.tcp == paused
		now := w.Began
		for ; now.Sub(start) < time.Minute; now = now.Add(20 * time.Millisecond) {
			if now.Sub(start) == 3*s && c.answers.ID != "" {
				w.New, w.Answered = c.answers, now
			}
			isOver := w.Step(now, c.tcp)
			if isOver {
				break
			}
		}
		if got := now.Sub(start); got != c.want {
			t.Errorf("%s: closed after %v, want %v", name, got, c.want)
		}
	}
}
