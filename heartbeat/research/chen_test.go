package research

import (
	"testing"
	"time"

	"vigil/heartbeat"
)

// The peer is dead Margin after the expected arrival of the next answer. That is an Interval and a
// mean round trip after the last answered probe, or an Interval after its answer if that is later.
func TestChenFreshnessPoint(t *testing.T) {
	const ms = time.Millisecond
	d := Chen{Interval: 100 * ms, Margin: 50 * ms, Window: 2}.Detector(epoch).(*chen)
	at := func(x time.Duration) time.Time { return epoch.Add(x) }
	for i, tt := range []struct {
		sent, now, limit time.Duration
		why              string
	}{
		{100 * ms, 110 * ms, 260 * ms, "10 ms as the mean of one: expected when it arrived"},
		{200 * ms, 230 * ms, 380 * ms, "30 ms is later than the mean of 10 and 30 ms: the next answer is expected from its arrival on"},
		{300 * ms, 310 * ms, 470 * ms, "10 ms is sooner than the mean of 30 and 10 ms: as if it had arrived after 20"},
		{500 * ms, 400 * ms, 565 * ms, "an answer before its probe has no round trip: 15 ms from now at most"},
	} {
		d.Answered(at(tt.sent), at(tt.now))
		if got := since(d.deadAt); i < 3 && got != tt.limit {
			t.Errorf("deadline %v, want %v: %s", got, tt.limit, tt.why)
		}
	}
	if got := since(d.deadAt); got != 570*ms {
		t.Errorf("deadline %v, want 570ms: no later than a mean round trip of 20 ms allows", got)
	}
	if want := (heartbeat.Promise{Bound: 170 * ms}); d.Promise() != want {
		t.Errorf("Promise %+v, want %+v", d.Promise(), want)
	}
}

// For each Interval that fits into Margin, one more probe may be lost.
func TestChenLosses(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		margin  time.Duration
		survive int
	}{{50 * ms, 0}, {150 * ms, 1}, {250 * ms, 2}, {950 * ms, 9}} {
		for lost := range 12 {
			d := Chen{Interval: 100 * ms, Margin: tt.margin}.Detector(epoch)
			dead := false
			for probes := 0; probes < 20 && !dead; {
				now := d.Next()
				switch d.Step(now) {
				case heartbeat.Dead:
					dead = true
				case heartbeat.Probe:
					if probes++; probes <= 5 || probes > 5+lost {
						d.Answered(now, now.Add(ms))
					}
				}
			}
			if dead != (lost > tt.survive) {
				t.Errorf("margin %v, %d losses in a row: dead %v", tt.margin, lost, dead)
			}
		}
	}
}

// After a pause of this process, the peer has a round trip and Margin to answer the new probe.
func TestChenAfterAPause(t *testing.T) {
	const trip, margin = 250 * time.Millisecond, time.Second
	for name, resume := range map[string]func(heartbeat.Detector, time.Time){
		"Resumed":     heartbeat.Detector.Resumed,
		"a late Step": func(d heartbeat.Detector, now time.Time) { d.Step(now) },
	} {
		d := Chen{Margin: margin}.Detector(epoch)
		now := answerProbes(d, 1, trip)
		resume(d, now.Add(time.Minute))
		got := untilDead(d).Silence - time.Minute
		if got != trip+margin {
			t.Errorf("%s: dead after %v, want %v", name, got, trip+margin)
		}
	}
}

func TestChenWithASilentPeer(t *testing.T) {
	const ms = time.Millisecond
	d := Chen{Interval: 100 * ms, Margin: 120 * ms}.Detector(epoch)
	for _, tt := range []struct {
		why       string
		now, next time.Duration
		action    heartbeat.Action
		state     heartbeat.State
	}{
		{"the first probe is 10 ms late", 110 * ms, 160 * ms, heartbeat.Probe, heartbeat.StateAlive},
		{"half of Margin has passed, and the second probe keeps its time", 160 * ms, 200 * ms, heartbeat.None, heartbeat.StateSuspect},
		{"a Step 20 ms late reaches the deadline", 220 * ms, 220 * ms, heartbeat.Dead, heartbeat.StateDead},
	} {
		action := d.Step(epoch.Add(tt.now))
		if action != tt.action || d.State() != tt.state || since(d.Next()) != tt.next {
			t.Errorf("%s: %v, %v, next at %v", tt.why, action, d.State(), since(d.Next()))
		}
	}
	if got := d.Evidence(d.Next()).Late; got != 20*ms {
		t.Errorf("the longest delay is %v, want 20ms", got)
	}
}

func TestChenValidate(t *testing.T) {
	for want, c := range map[string]Chen{
		"":                                      {},
		"Interval is 2ms, possible are":         {Interval: 2 * time.Millisecond},
		"Margin is -1s, possible are":           {Margin: -time.Second},
		"Window is -1, possible are 1 to 10000": {Window: -1},
		"Window is 10001, possible are 1 to 10000": {Window: 10001},
	} {
		wantConfigError(t, c, want)
	}
}
