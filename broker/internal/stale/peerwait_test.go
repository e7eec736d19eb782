package stale

import (
	"cmp"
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

func TestFailedDialEndsTheWaitForAHub(t *testing.T) {
	now := time.Unix(100, 0)
	for name, answered := range map[string]time.Time{"the only hub": {}, "another hub answers": now} {
		w := PeerWait{Began: now,
			New: failover.ServerID{Address: "b"}, SilentSince: now, Answered: answered, MaxPause: time.Hour, Acknowledged: true}
		for dial, want := range map[failover.DialResult]bool{failover.Accepted: false, failover.NotAccepted: true} {
			w.Dial = dial
			isOver := w.Step(now, failover.TCP{})
			if isOver != want {
				t.Errorf("%s, result %d: the wait is over: %t", name, dial, isOver)
			}
		}
	}
}

func TestSecondAnswer(t *testing.T) {
	hub, other := failover.ServerID{Address: "a", ID: "1"}, failover.ServerID{Address: "b", ID: "2"}
	balanced := failover.ServerID{Address: "a", ID: "3"}
	for name, c := range map[string]struct {
		first, second failover.ServerID
		isSet, want   bool
	}{
		"the hub is second":             {other, hub, true, true},
		"the hub is first":              {hub, other, false, false},
		"the hub answers twice":         {hub, hub, false, false},
		"a load balancer is second":     {other, balanced, false, true},
		"a load balancer in a set wait": {other, balanced, true, false},
	} {
		w := PeerWait{Old: hub, IsPauseSet: c.isSet}
		w.AddAnswer(time.Unix(1, 0), c.first)
		isNew := w.AddAnswer(time.Unix(2, 0), c.second)
		if isNew != c.want || w.Answered.Equal(time.Unix(2, 0)) != c.want {
			t.Errorf("%s: the second answer counts: %t, since %v", name, isNew, w.Answered)
		}
	}
}

// All times count from the last data. The hub is stale after 2 s.
func TestWaitAfterAMissedDial(t *testing.T) {
	const s = time.Second
	hub, other := failover.ServerID{Address: "a", ID: "1"}, failover.ServerID{Address: "b", ID: "2"}
	rebooted := failover.ServerID{Address: "a", ID: "3"}
	for name, c := range map[string]struct {
		closesInCut             bool
		set                     time.Duration
		accepts, fails, answers time.Duration // 0 for never
		server                  failover.ServerID
		want                    time.Duration
	}{
		"nats-server is dead":     {want: 7 * s},
		"nats-server is paused":   {accepts: 3 * s, want: 30 * s},
		"nats-server was cut off": {accepts: 3 * s, answers: 3 * s, server: hub, want: 7 * s},
		"dead":                    {closesInCut: true, set: 60 * s, want: 2*s + failover.DialTimeout},
		"dead, a short wait":      {closesInCut: true, set: s, want: 3 * s},
		"dead, another hub":       {closesInCut: true, set: 60 * s, answers: 2 * s, server: other, want: 2 * s},
		"rebooted":                {closesInCut: true, set: 60 * s, accepts: 3 * s, answers: 4 * s, server: rebooted, want: 4 * s},
		"cut off":                 {closesInCut: true, set: 60 * s, accepts: 3 * s, answers: 3 * s, server: hub, want: 3 * s},
		"paused":                  {closesInCut: true, set: 60 * s, accepts: 3 * s, want: 60 * s},
		"paused, then dead":       {closesInCut: true, set: 60 * s, accepts: 3 * s, fails: 20 * s, want: 20 * s},
		"paused, then it answers": {closesInCut: true, set: 60 * s, accepts: 3 * s, answers: 6 * s, server: hub, want: 9 * s},
	} {
		start := time.Unix(1, 0)
		w := PeerWait{Began: start.Add(2 * s), ClosesInCut: c.closesInCut,
			Old: hub, SilentSince: start, MaxPause: cmp.Or(c.set, failover.DefaultPausedWait), IsPauseSet: c.set > 0}
		silence := 2 * s
		for ; silence < 2*time.Minute; silence += 20 * time.Millisecond {
			switch silence {
			case c.accepts:
				w.Dial = failover.Accepted
			case c.fails:
				w.Dial = failover.NotAccepted
			}
			if silence == c.answers {
				w.AddAnswer(start.Add(silence), c.server)
			}
			isOver := w.Step(start.Add(silence), failover.TCP{})
			if isOver {
				break
			}
		}
		if silence != c.want {
			t.Errorf("%s: closed after %v, want %v", name, silence, c.want)
		}
	}
}
