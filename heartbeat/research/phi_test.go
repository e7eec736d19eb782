package research

import (
	"math"
	"testing"
	"time"
)

// The peer is dead when a normally distributed answer would be later with a probability of
// 10^-Threshold. This is the definition of φ.
func TestPhiThreshold(t *testing.T) {
	for _, threshold := range []float64{0.1, 1, 3, 8, 12, 16, 17, 100} {
		const mean, deviation = 4.0, 0.25 // with the default Pause, before anything was measured
		span := Phi{Threshold: threshold}.Bound().Seconds()
		later := 0.5 * math.Erfc((span-mean)/deviation/math.Sqrt2)
		if got := -math.Log10(later); math.Abs(got-threshold) > threshold*1e-6 {
			t.Errorf("threshold %v: φ is %v when the peer is dead", threshold, got)
		}
	}
}

// With Akka's defaults and perfectly regular answers, the allowed silence is the mean of 1 s, the
// pause of 3 s, and 5.6 times the minimum deviation of 100 ms.
func TestPhiDefaults(t *testing.T) {
	d := Phi{}.Detector(epoch)
	now := epoch
	for range 1100 {
		now = now.Add(time.Second)
		d.Step(now)
		d.Answered(now, now)
		d.Answered(now, now.Add(100*time.Millisecond)) // the answer to a probe of other code
	}
	if got := d.Promise().Bound.Round(time.Millisecond); got != 4561*time.Millisecond {
		t.Errorf("allows a silence of %v, want 4.561s", got)
	}
	if got := (Phi{}).Bound().Round(time.Millisecond); got != 5403*time.Millisecond {
		t.Errorf("allows a silence of %v before anything was measured, want 5.403s: a deviation of 250 ms", got)
	}
}

// Phi does not measure data that is not an answer, nor answers that were late because this process was
// stopped.
func TestPhiLearnsFromAnswersAlone(t *testing.T) {
	d := Phi{Window: 10}.Detector(epoch).(*phi)
	now := epoch
	for range 20 {
		now = now.Add(time.Second)
		d.Step(now)
		d.Answered(now, now)
		d.Answered(now, now.Add(100*time.Millisecond)) // the answer to a probe of other code
		d.Heard(now.Add(10 * time.Millisecond))
	}
	want := d.Promise()
	d.Step(now.Add(time.Minute))
	d.Answered(now, now.Add(time.Minute+time.Millisecond))
	if got := d.Promise(); got != want {
		t.Errorf("promises %+v after a pause, want %+v", got, want)
	}
	d.Resumed(now.Add(2 * time.Minute))
	d.Answered(now, now.Add(2*time.Minute+time.Millisecond))
	if got := d.Promise(); got != want {
		t.Errorf("promises %+v after a suspend, want %+v", got, want)
	}
}

func TestPhiIgnoresTimeInSuspend(t *testing.T) {
	d := Phi{}.Detector(epoch)
	now := answerProbes(d, 10, time.Millisecond)
	want := d.Promise()
	d.Resumed(now.Add(time.Minute))
	answerProbes(d, 1, time.Millisecond)
	if got := d.Promise(); got != want {
		t.Errorf("promises %+v, want %+v", got, want)
	}
}

func TestPhiValidate(t *testing.T) {
	for want, p := range map[string]Phi{
		"": {},
		"Threshold is -1, possible are 0.1 to 100": {Threshold: -1},
		"Threshold is NaN, possible":               {Threshold: math.NaN()},
		"Interval is 2ms, possible are":            {Interval: 2 * time.Millisecond},
		"MinDeviation is 1µs, possible":            {MinDeviation: time.Microsecond},
		"Pause is 2h0m0s, the largest":             {Pause: 2 * time.Hour},
		"Window is 1, possible are 2 to 10000":     {Window: 1},
	} {
		wantConfigError(t, p, want)
	}
	wantConfigError(t, Phi{Pause: -1}, "")
}
