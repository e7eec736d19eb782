package heartbeat

import (
	"math"
	"testing"
	"time"
)

// exponentialTail is the exact tail for lost probes and exponential round trips.
func exponentialTail(loss float64, mean time.Duration) tail {
	return func(d time.Duration) float64 {
		return loss + (1-loss)*math.Exp(-float64(d)/float64(mean))
	}
}

const days30 = 30 * 24 * time.Hour

// The chosen Config meets the objective, according to the formula in Configure. It sends more
// probes on a worse network.
func TestConfigureDatagrams(t *testing.T) {
	cost := 0.0
	for _, loss := range []float64{0, 0.01, 0.05, 0.10, 0.20} {
		o := Objective{Within: 2 * time.Second, Datagrams: true}
		tail := exponentialTail(loss, 20*time.Millisecond)
		c, p := o.Configure(tail)
		if err := c.Validate(); err != nil {
			t.Fatalf("loss %v: %+v: %v", loss, c, err)
		}
		alarm := 1.0
		for j := 1; j <= c.Probes; j++ {
			alarm *= tail(time.Duration(j) * c.Interval)
		}
		if want := time.Duration(min(float64(c.Idle)/alarm, float64(maxDuration))); p.Broken || p.Recurrence < days30 || math.Abs(float64(p.Recurrence-want)) > 1e-9*float64(want) {
			t.Errorf("loss %v: promise %+v, computed %v", loss, p, want)
		}
		if c.Bound() > 1800*time.Millisecond || p.Bound != c.Bound() {
			t.Errorf("loss %v: %+v has Bound %v, promised %v", loss, c, c.Bound(), p.Bound)
		}
		if c.cost(tail) < cost {
			t.Errorf("with loss %v there are %v probes per second, with less loss %v", loss, c.cost(tail), cost)
		}
		cost = c.cost(tail)
		t.Logf("loss %v: %+v, %.2f probes/s, once in %.0f days", loss, c, cost, p.Recurrence.Hours()/24)
	}
}

// For a stream, the mean time between false alarms is Idle / P(no byte arrives within Probes ×
// Interval).
func TestConfigureStream(t *testing.T) {
	o := Objective{Within: 2 * time.Second}
	// One in a million answers takes more than 0.6 s, one in a thousand million
	// more than 1.4 s.
	tail := func(d time.Duration) float64 {
		switch {
		case d > 1400*time.Millisecond:
			return 1e-9
		case d > 600*time.Millisecond:
			return 1e-6
		default:
			return 1e-3
		}
	}
	c, p := o.Configure(tail)
	if round := time.Duration(c.Probes) * c.Interval; p.Broken || round <= 1400*time.Millisecond || round > 1500*time.Millisecond {
		t.Errorf("%+v, promise %+v: want the shortest round above 1.4 s", c, p)
	}
	o.Recurrence = 24 * time.Hour / 10
	if c, p := o.Configure(tail); p.Broken || 3*c.Interval <= 600*time.Millisecond || 3*c.Interval > 650*time.Millisecond || c.Burst == 0 {
		t.Errorf("%+v, promise %+v: want the shortest round above 0.6 s", c, p)
	}
}

// If the objective cannot be met, the Promise is Broken. Bound grows until Recurrence is met. If
// ten times the Bound is not enough, the Promise has the Recurrence that is possible.
func TestConfigureBroken(t *testing.T) {
	for _, o := range []Objective{{Within: time.Second}, {Within: time.Second, Datagrams: true}} {
		slow := exponentialTail(0, 200*time.Millisecond)
		if o.Datagrams {
			slow = exponentialTail(0.6, 50*time.Millisecond)
		}
		c, p := o.Configure(slow)
		if !p.Broken || p.Recurrence < days30 || p.Bound <= time.Second || p.Bound > 6*time.Second || c.Bound() != p.Bound || c.Validate() != nil {
			t.Errorf("%+v: %+v, promise %+v: want a longer Bound that keeps 30 days", o, c, p)
		}
		c, p = o.Configure(func(time.Duration) float64 { return 0.9 })
		if !p.Broken || p.Recurrence > 15*time.Minute || c.Bound() != p.Bound || c.Bound() > 9*time.Second || c.Bound() < 8*time.Second || c.Validate() != nil {
			t.Errorf("%+v: %+v, promise %+v: want ten times the Bound, and Broken", o, c, p)
		}
		if !o.Datagrams && (c.Probes != 3 || c.Burst == 0) {
			t.Errorf("%+v: want three probes and a Burst for a stream", c)
		}
	}
}

// attend calls a Detector for a number of silences. Each silence ends with the first answer. answer
// returns how long each probe waits for its answer, or lost.
func attend(d Detector, now time.Time, silences int, answer func(silence, probe int) time.Duration) time.Time {
	for i := range silences {
		type flight struct{ sent, at time.Time }
		var under []flight
		for probe, heard := 0, false; !heard; {
			next, which := d.Next(), -1
			for i, f := range under {
				if f.at.Before(next) {
					next, which = f.at, i
				}
			}
			now = next
			if which >= 0 {
				d.Answered(under[which].sent, now)
				heard = true
				continue
			}
			switch d.Step(now) {
			case Dead:
				return now
			case Probe:
				if late := answer(i, probe); late != lost {
					under = append(under, flight{now, now.Add(late)})
				}
				probe++
			}
		}
	}
	return now
}

// after returns an argument for attend: each answer takes trip.
func after(trip time.Duration) func(int, int) time.Duration {
	return func(int, int) time.Duration { return trip }
}

// On a good network the objective sends fewer probes than Within, on a bad one more, and its
// Promise is correct.
func TestObjectiveLearns(t *testing.T) {
	const ms = time.Millisecond
	clean := after(20 * ms)
	lossy := func(every int) func(int, int) time.Duration {
		return func(silence, probe int) time.Duration {
			if silence%every == 0 && probe == 0 {
				return lost
			}
			return 20 * ms
		}
	}
	torn := func(silence, probe int) time.Duration { // a stream that loses packets
		switch {
		case silence%50 == 0:
			return 220 * ms
		case silence%5 == 0:
			return 100 * ms
		}
		return 20 * ms
	}
	for _, tt := range []struct {
		name     string
		o        Objective
		answer   func(int, int) time.Duration
		silences int
		broken   bool
		idle     [2]time.Duration
	}{
		{"stream, not known yet", Objective{Within: 2 * time.Second}, clean, 31, false, [2]time.Duration{900 * ms, 900 * ms}},
		{"stream, clean", Objective{Within: 2 * time.Second}, clean, 1000, false, [2]time.Duration{1300 * ms, 1400 * ms}},
		{"stream, a tenth late", Objective{Within: 2 * time.Second}, torn, 3000, true, [2]time.Duration{100 * ms, 2 * time.Second}},
		{"datagrams, clean", Objective{Within: 2 * time.Second, Datagrams: true}, clean, 1000, false, [2]time.Duration{1200 * ms, 1400 * ms}},
		{"datagrams, one in 20 lost", Objective{Within: 2 * time.Second, Datagrams: true}, lossy(20), 3000, false, [2]time.Duration{900 * ms, 1400 * ms}},
		{"datagrams, one in 3 lost", Objective{Within: 2 * time.Second, Datagrams: true}, lossy(3), 3000, false, [2]time.Duration{300 * ms, 900 * ms}},
		{"datagrams, one in 2 lost", Objective{Within: 2 * time.Second, Datagrams: true}, lossy(2), 3000, true, [2]time.Duration{100 * ms, 4 * time.Second}},
	} {
		d := tt.o.Detector(epoch).(*objective)
		attend(d, epoch, tt.silences, tt.answer)
		p, c := d.Promise(), d.config()
		t.Logf("%s: %+v, promise %+v", tt.name, c, p)
		if p.Broken != tt.broken || c.Idle < tt.idle[0] || c.Idle > tt.idle[1] || p.Bound != c.Bound() {
			t.Errorf("%s: %+v, promise %+v", tt.name, c, p)
		}
		if known := tt.silences > 31; known != (p.Recurrence > 0) || !tt.broken && known && p.Recurrence < days30 {
			t.Errorf("%s: promises one alarm in %v", tt.name, p.Recurrence)
		}
		if c.Validate() != nil {
			t.Errorf("%s: %v", tt.name, c.Validate())
		}
	}
}

// If the peer sometimes pauses for half a second, the probes of a silence are spread over a longer
// time, although hardly any answer is late. A single pause is ignored.
func TestObjectivePeerPauses(t *testing.T) {
	const ms = time.Millisecond
	for pauses, want := range map[int]time.Duration{0: 500 * ms, 1: 500 * ms, 8: time.Minute} {
		d := Objective{Within: 2 * time.Second}.Detector(epoch).(*objective)
		attend(d, epoch, 4000, func(silence, probe int) time.Duration {
			if pauses > 0 && silence%(4000/pauses) == 100 && probe == 0 {
				return 400 * ms
			} else if pauses > 0 && silence%(4000/pauses) == 100 {
				return lost
			}
			return 20 * ms
		})
		if round := 3 * d.config().Interval; (round > 500*ms) != (want > 500*ms) {
			t.Errorf("%d pauses: a round of %v, promise %+v", pauses, round, d.Promise())
		}
	}
}

// Two long silences slow the detection down. They are forgotten within two days, also while data leaves no time for probes.
func TestObjectiveForgetsLongSilences(t *testing.T) {
	const within, trip = 5 * time.Second, 20 * time.Millisecond
	for name, pass := range map[string]func(d *objective, now time.Time) time.Time{
		"idle": func(d *objective, now time.Time) time.Time { return attend(d, now, 1, after(trip)) },
		"busy": func(d *objective, now time.Time) time.Time {
			d.Heard(now.Add(time.Second))
			return now.Add(time.Second)
		},
	} {
		d := Objective{Within: within}.Detector(epoch).(*objective)
		now := attend(d, epoch, 1000, after(trip))
		for range 2 {
			longest := time.Duration(d.config().Probes)*d.config().Interval - trip
			now = attend(d, now, 1, after(longest))
		}
		now = attend(d, now, chooseEvery, after(trip))
		if p := d.Promise(); p.Bound <= within {
			t.Fatalf("%s: the silences have had no effect: %+v", name, p)
		}
		for end := now.Add(48 * time.Hour); now.Before(end); {
			now = pass(d, now)
		}
		if p := d.Promise(); p.Bound > within {
			t.Errorf("%s: after two days, the promise is %+v", name, p)
		}
	}
}

// Answers that were late because this process was stopped are not measured.
func TestObjectiveIgnoresLocalPauses(t *testing.T) {
	for _, name := range []string{"Step first", "read first", "Resumed"} {
		d := Objective{Within: 2 * time.Second}.Detector(epoch).(*objective)
		attend(d, epoch, 1000, after(20*time.Millisecond))
		want := d.silences
		for range 50 {
			now := d.Next()
			if d.Step(now) != Probe {
				t.Fatal("no probe")
			}
			now = now.Add(30 * time.Second)
			switch name {
			case "Step first":
				d.Step(now)
			case "Resumed":
				d.Resumed(now)
			}
			d.Heard(now.Add(time.Millisecond))
		}
		if d.silences != want {
			t.Errorf("%s: pauses were measured", name)
		}
	}
}

// The next connection starts with the measurements of this one. A false alarm counts as a long
// silence, and only several of them change the Config.
func TestObjectiveSuccessor(t *testing.T) {
	d := Objective{Within: 2 * time.Second}.Detector(epoch)
	now := attend(d, epoch, 1000, after(20*time.Millisecond))
	want := d.Promise()
	for i := range 6 {
		for d.Step(now) != Dead {
			now = d.Next()
		}
		now = now.Add(time.Second)
		d = d.(Learner).Successor(now)
		if d.State() != StateAlive || !d.Next().After(now) || !d.Evidence(now).LastHeard.Equal(now) {
			t.Fatalf("the successor is %v, Next %v", d.State(), since(d.Next()))
		}
		if got := d.Promise(); i == 0 && (got.Bound != want.Bound || got.Broken != want.Broken) {
			t.Errorf("one false alarm changed the promise from %+v to %+v", want, d.Promise())
		}
	}
	if got := d.Promise(); !got.Broken || got.Bound < 2*time.Second {
		t.Errorf("after six false alarms the promise is %+v", got)
	}
}

func TestObjectiveStartsLikeWithin(t *testing.T) {
	got := untilDead(Objective{Within: time.Minute}.Detector(epoch))
	want := untilDead(Within(time.Minute).Detector(epoch))
	if got != want {
		t.Errorf("got %+v, want %+v", got, want)
	}
}

// The first Recurrence is promised after minAnswers measurements. That shows how often a probe was measured.
func TestObjectiveMeasuresAProbeAtMostOnce(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name         string
		beforeAnswer func(d Detector, now time.Time)
		want         int
	}{
		{"other data arrives", Detector.Heard, 1},
		{"an early Step", func(d Detector, now time.Time) { d.Step(now) }, 1},
		{"a new connection", func(d Detector, now time.Time) { d.(Learner).Successor(now) }, 0},
		{"a suspend", func(d Detector, now time.Time) {
			d.Resumed(now)
			d.Step(now)
		}, 0},
	} {
		for _, datagrams := range []bool{false, true} {
			d := Objective{Within: 2 * time.Second, Datagrams: datagrams}.Detector(epoch)
			sent := d.Next()
			d.Step(sent)
			tt.beforeAnswer(d, sent.Add(ms))
			d.Answered(sent, sent.Add(2*ms))
			got := minAnswers
			for ; got >= 0 && d.Promise().Recurrence == 0; got-- {
				attend(d, sent, 1, after(ms))
			}
			if got != tt.want {
				t.Errorf("%s, datagrams %v: %d measurements, want %d", tt.name, datagrams, got, tt.want)
			}
		}
	}
}

// The answer that would lead to a new Config comes too late.
func TestObjectiveStaysDead(t *testing.T) {
	d := Objective{Within: 2 * time.Second}.Detector(epoch)
	attend(d, epoch, minAnswers-1, after(time.Millisecond))
	untilDead(d)
	want := d.Promise()
	d.Heard(d.Next())
	if d.State() != StateDead || d.Promise() != want {
		t.Errorf("%v with %+v, want dead with %+v", d.State(), d.Promise(), want)
	}
}

func TestObjectiveOnASlowNetwork(t *testing.T) {
	const trip = 300 * time.Millisecond
	d := Objective{Within: 4 * time.Second}.Detector(epoch)
	attend(d, epoch, 1000, after(trip))
	sent := d.Next()
	d.Step(sent)
	if wait := d.Next().Sub(sent); wait < trip {
		t.Errorf("the second probe follows after %v, before the answer can arrive", wait)
	}
}

func TestObjectiveWaitsForTwoRoundTrips(t *testing.T) {
	const trip = 600 * time.Millisecond
	d := Objective{Within: 2 * time.Second, Recurrence: 10 * time.Second}.Detector(epoch)
	attend(d, epoch, minAnswers, after(trip))
	e := untilDead(d)
	if wait := d.Next().Sub(e.FirstProbe); wait < 2*trip {
		t.Errorf("dead %v after the first probe, with a round trip of %v", wait, trip)
	}
}

func TestObjectivePromisesMoreWithMoreAnswers(t *testing.T) {
	d := Objective{Within: 2 * time.Second}.Detector(epoch)
	now := attend(d, epoch, 600, after(20*time.Millisecond))
	before := d.Promise()
	attend(d, now, chooseEvery, after(20*time.Millisecond))
	if got := d.Promise(); got.Bound != before.Bound || got.Recurrence <= before.Recurrence {
		t.Errorf("first %+v, then %+v", before, got)
	}
}

// Hours of good answers must not hide that every fourth probe is lost.
func TestObjectiveAdaptsSoon(t *testing.T) {
	d := Objective{Within: 2 * time.Second}.Detector(epoch)
	now := attend(d, epoch, 15_000, after(time.Millisecond))
	attend(d, now, 2*chooseEvery, func(silence, probe int) time.Duration {
		if silence%4 == 0 && probe == 0 {
			return lost
		}
		return time.Millisecond
	})
	if p := d.Promise(); !p.Broken {
		t.Errorf("still promises %+v", p)
	}
}

func TestCalmObjectivePromisesItsRealBound(t *testing.T) {
	for _, answers := range []int{0, minAnswers, 1000} { // it changes its Config meanwhile
		d := Objective{Within: 2 * time.Second}.Detector(epoch)
		d.(interface{ Calm(on bool) }).Calm(true)
		attend(d, epoch, answers, after(time.Millisecond))
		p := d.Promise()
		silence := untilDead(d).Silence
		if !p.Broken || p.Bound != silence || silence < 7*time.Second {
			t.Errorf("%d answers: dead after %v, promised %+v", answers, silence, p)
		}
	}
}

func TestObjectiveValidate(t *testing.T) {
	for want, o := range map[string]Objective{
		"": {Within: time.Second},
		"Within is 0s, possible are 20ms to 1h0m0s":   {},
		"Within is -1s, possible are":                 {Within: -time.Second},
		"Within is 19ms, possible are 20ms":           {Within: 19 * time.Millisecond},
		"Within is 2h0m0s, possible are":              {Within: 2 * time.Hour},
		"Recurrence is 1ms, possible are Within, 1s,": {Within: time.Second, Recurrence: time.Millisecond},
		"Recurrence is -1ns":                          {Within: time.Second, Recurrence: -1},
		"Recurrence is 2562047h":                      {Within: time.Second, Recurrence: math.MaxInt64},
	} {
		wantConfigError(t, o, want)
	}
}
