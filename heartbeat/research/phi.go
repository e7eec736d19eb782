package research

//vigil:pure

import (
	"fmt"
	"math"
	"time"

	"vigil/heartbeat"
)

// Phi is the φ accrual failure detector of Hayashibara, Défago, Yared and Katayama, with the
// parameters and defaults of Akka's implementation. It measures the times between answers and
// assumes that they have a normal distribution. So it can compute how probable a silence of a given
// length is. The peer is dead when this probability has fallen to 10^-Threshold. The zero Phi
// detects a dead peer after about 4.5 s.
//
// Real delays and losses have a much heavier tail than a normal distribution, so there are more
// false alarms than Threshold promises. As in Akka, MinDeviation and Pause keep them rare.
//
// If a call of Step is late by more than half of Interval, or by more than half of the time that a
// silence may last beyond Interval, this program itself was stopped. Phi then ignores the silence
// and sends a new probe.
type Phi struct {
	// Threshold is φ. With 8, the peer is dead when its silence has a probability of 10^-8. From 0.1 to 100; 0 means 8.
	Threshold float64

	// Interval is the time between two probes, from 3 ms to 1 h. 0 means 1 s.
	Interval time.Duration

	// MinDeviation is the smallest standard deviation to compute with. Without it, a short delay
	// after very regular answers would look like a dead peer. From 1 ms to 1 h; 0 means 100 ms.
	MinDeviation time.Duration

	// Pause is added to the mean time between answers, so a silence of this length is always accepted. Up to 1 h. 0
	// means 3 s, and a negative value means no pause.
	Pause time.Duration

	// Window is the number of times between answers that are remembered, from 2 to 10,000. 0 means
	// 1000.
	Window int
}

// WithDefaults returns p with defaults in place of zero fields.
func (p Phi) WithDefaults() Phi {
	if p.Threshold == 0 {
		p.Threshold = 8
	}
	if p.Interval == 0 {
		p.Interval = time.Second
	}
	if p.MinDeviation == 0 {
		p.MinDeviation = 100 * time.Millisecond
	}
	if p.Pause == 0 {
		p.Pause = 3 * time.Second
	}
	if p.Window == 0 {
		p.Window = 1000
	}
	return p
}

// Validate returns nil, or a *ConfigError that names the wrong field.
func (p Phi) Validate() error {
	p = p.WithDefaults()
	switch {
	case !(p.Threshold >= 0.1 && p.Threshold <= 100):
		return &heartbeat.ConfigError{Field: "Threshold", Reason: fmt.Sprintf("is %v, possible are 0.1 to 100", p.Threshold)}
	case p.Interval < minInterval || p.Interval > maxRoundTrip:
		return &heartbeat.ConfigError{Field: "Interval", Reason: fmt.Sprintf("is %v, possible are %v to %v", p.Interval, minInterval, maxRoundTrip)}
	case p.MinDeviation < time.Millisecond || p.MinDeviation > maxRoundTrip:
		return &heartbeat.ConfigError{Field: "MinDeviation", Reason: fmt.Sprintf("is %v, possible are %v to %v", p.MinDeviation, time.Millisecond, maxRoundTrip)}
	case p.Pause > maxRoundTrip:
		return &heartbeat.ConfigError{Field: "Pause", Reason: fmt.Sprintf("is %v, the largest possible is %v", p.Pause, maxRoundTrip)}
	case p.Window < 2 || p.Window > maxWindow:
		return &heartbeat.ConfigError{Field: "Window", Reason: fmt.Sprintf("is %d, possible are 2 to %d", p.Window, maxWindow)}
	}
	return nil
}

// Bound returns how long a silence may last before anything was measured. It assumes that answers
// arrive every Interval, with a standard deviation of a quarter of it.
func (p Phi) Bound() time.Duration {
	p = p.WithDefaults()
	return p.allowedSilence(p.Interval.Seconds(), p.Interval.Seconds()/4, p.quantile())
}

// quantile returns a number n. A normally distributed value is more than n standard deviations above the mean with a
// probability of 10^-Threshold.
func (p Phi) quantile() float64 {
	// This is a binary search, because math.Erfcinv returns +Inf for a Threshold of 17 or more.
	n, probability := 0.0, math.Pow(10, -p.Threshold)
	for step := 16.0; step > 1e-12; step /= 2 {
		n += math.Copysign(step, math.Erfc(n/math.Sqrt2)/2-probability)
	}
	return n
}

// allowedSilence returns the silence at which φ reaches Threshold. mean and deviation are in
// seconds. The result is at least Interval + minInterval.
func (p Phi) allowedSilence(mean, deviation, quantile float64) time.Duration {
	deviation = max(deviation, p.MinDeviation.Seconds())
	d := time.Duration((mean+quantile*deviation)*float64(time.Second)) + max(0, p.Pause)
	return max(d, p.Interval+minInterval)
}

// Detector returns a Detector for one connection. The last byte from its peer arrived at now. It
// panics if Validate returns an error.
func (p Phi) Detector(now time.Time) heartbeat.Detector {
	if err := p.Validate(); err != nil {
		panic(err)
	}
	p = p.WithDefaults()
	d := &phi{cfg: p, quantile: p.quantile(), silences: newWindow(p.Window)}
	// Akka starts with the same two samples: their mean is Interval, and their deviation a quarter
	// of it.
	d.silences.add(p.Interval.Seconds() * 3 / 4)
	d.silences.add(p.Interval.Seconds() * 5 / 4)
	return d.Successor(now)
}

// phi is the Detector of a Phi.
type phi struct {
	steadyProber
	cfg           Phi
	quantile      float64
	silences      window    // seconds between two answers
	lastAnswer    time.Time // when the last answer arrived; zero if the time to the next one must not be measured
	answeredProbe time.Time // when the probe of lastAnswer was sent
}

// Successor returns d itself, ready for another connection. It keeps the measured times between answers.
func (d *phi) Successor(now time.Time) heartbeat.Detector {
	d.steadyProber, d.lastAnswer = newSteadyProber(d.cfg.Interval, now), time.Time{}
	d.updateDeadline()
	return d
}

// allowedSilence returns how long the peer may be silent at present.
func (d *phi) allowedSilence() time.Duration {
	return d.cfg.allowedSilence(d.silences.mean(), d.silences.deviation(), d.quantile)
}

// updateDeadline computes the deadline from the measured times between answers.
func (d *phi) updateDeadline() {
	span := d.allowedSilence()
	d.setDeadline(d.lastHeard.Add(span), span-d.cfg.Interval)
}

// Heard records a byte that is not an answer.
func (d *phi) Heard(now time.Time) {
	if d.recordHeard(now) {
		d.updateDeadline()
	}
}

// Answered records an answer and the time since the previous one. Only the first answer to each of
// this detector's own probes is measured, because other code may send probes on the same
// connection.
func (d *phi) Answered(sent, now time.Time) {
	if !d.recordHeard(now) {
		return
	}
	if d.lastProbe.After(d.answeredProbe) && !sent.Before(d.lastProbe) {
		if silence := now.Sub(d.lastAnswer); !d.lastAnswer.IsZero() && silence <= maxRoundTrip {
			d.silences.add(silence.Seconds())
		}
		d.lastAnswer, d.answeredProbe = now, d.lastProbe
	}
	d.updateDeadline()
}

// Resumed ignores the unanswered probes and makes a new one due at once.
func (d *phi) Resumed(now time.Time) {
	if d.state != heartbeat.StateDead && !now.Before(d.lastHeard) {
		d.restart(now)
		d.lastAnswer = time.Time{}
	}
}

// Step returns the Action for now.
func (d *phi) Step(now time.Time) heartbeat.Action {
	if d.state != heartbeat.StateDead && now.Sub(d.lastHeard) > maxDuration { // lastHeard is from a clock that was not set yet: start again
		d.Successor(now)
		return heartbeat.None
	}
	action, paused := d.step(now)
	if paused {
		d.lastAnswer = time.Time{}
	}
	return action
}

// Promise returns how long the peer may be silent at present.
func (d *phi) Promise() heartbeat.Promise { return heartbeat.Promise{Bound: d.allowedSilence()} }
