package research

//vigil:pure

import (
	"fmt"
	"time"

	"vigil/heartbeat"
)

// Chen is the detector NFD-E of Chen, Toueg and Aguilera (section 6.3 of their paper). It estimates
// when the next answer should arrive. If that answer is late by more than Margin, the peer is dead.
// The zero Chen has the defaults below.
//
// The estimate uses the mean round trip of the latest answers. Any other received byte also shows
// that the peer is alive. A peer is never dead before it has been silent for Interval + Margin.
//
// If a call of Step is late by more than half of Interval or half of Margin, whichever is less,
// this program itself was stopped. Chen then ignores the silence and sends a new probe.
type Chen struct {
	// Interval is the time between two probes, η in the paper: at least 3 ms. 0 means 0.9 s.
	Interval time.Duration

	// Margin is how late an answer may be, α in the paper: at least 3 ms. 0 means 0.9 s. For each
	// Interval that fits into Margin, one more probe in a row may be lost.
	Margin time.Duration

	// Window is the number of answers in the mean round trip, up to 10,000. 0 means 32.
	Window int
}

// WithDefaults returns c with defaults in place of zero fields.
func (c Chen) WithDefaults() Chen {
	if c.Interval == 0 {
		c.Interval = 900 * time.Millisecond
	}
	if c.Margin == 0 {
		c.Margin = 900 * time.Millisecond
	}
	if c.Window == 0 {
		c.Window = 32
	}
	return c
}

// Validate returns nil, or a *ConfigError that names the wrong field.
func (c Chen) Validate() error {
	c = c.WithDefaults()
	switch {
	case c.Interval < minInterval || c.Interval > maxDuration/4:
		return &heartbeat.ConfigError{Field: "Interval", Reason: fmt.Sprintf("is %v, possible are %v to %v", c.Interval, minInterval, maxDuration/4)}
	case c.Margin < minInterval || c.Margin > maxDuration/4:
		return &heartbeat.ConfigError{Field: "Margin", Reason: fmt.Sprintf("is %v, possible are %v to %v", c.Margin, minInterval, maxDuration/4)}
	case c.Window < 1 || c.Window > maxWindow:
		return &heartbeat.ConfigError{Field: "Window", Reason: fmt.Sprintf("is %d, possible are 1 to %d", c.Window, maxWindow)}
	}
	return nil
}

// Bound returns Interval + Margin. Once round trips have been measured, their mean is added: see
// [heartbeat.Detector.Promise].
func (c Chen) Bound() time.Duration {
	c = c.WithDefaults()
	return c.Interval + c.Margin
}

// Detector returns a Detector for one connection. The last byte from its peer arrived at now. It
// panics if Validate returns an error.
func (c Chen) Detector(now time.Time) heartbeat.Detector {
	if err := c.Validate(); err != nil {
		panic(err)
	}
	c = c.WithDefaults()
	return (&chen{cfg: c, roundTrips: newWindow(c.Window)}).Successor(now)
}

// chen is Chen's Detector.
type chen struct {
	steadyProber
	cfg        Chen
	roundTrips window
}

// Successor returns d itself, ready for another connection. It keeps the measured round trips.
func (d *chen) Successor(now time.Time) heartbeat.Detector {
	d.steadyProber = newSteadyProber(d.cfg.Interval, now)
	d.setDeadline(now.Add(d.cfg.Interval+d.cfg.Margin), d.cfg.Margin)
	return d
}

func (d *chen) meanRoundTrip() time.Duration {
	return time.Duration(d.roundTrips.mean() * float64(time.Second))
}

// Heard records a byte that is not an answer. The next answer should arrive within an Interval.
func (d *chen) Heard(now time.Time) { d.recordExpected(now, now) }

// Answered records an answer and its round trip.
func (d *chen) Answered(sent, now time.Time) {
	if trip := now.Sub(sent); trip >= 0 && trip <= maxRoundTrip && d.state != heartbeat.StateDead {
		d.roundTrips.add(trip.Seconds())
	}
	d.recordExpected(sent.Add(d.meanRoundTrip()), now)
}

// recordExpected records a byte that arrived at now, but should have arrived at expected. The next
// deadline is computed from the later of these two times.
func (d *chen) recordExpected(expected, now time.Time) {
	if !d.recordHeard(now) {
		return
	}
	if expected.Before(now) {
		expected = now
	}
	if latest := now.Add(d.meanRoundTrip()); expected.After(latest) { // the argument sent of Answered was in the future
		expected = latest
	}
	d.setDeadline(expected.Add(d.cfg.Interval+d.cfg.Margin), d.cfg.Margin)
}

// Resumed ignores the unanswered probes and makes a new one due at once.
func (d *chen) Resumed(now time.Time) {
	if d.state != heartbeat.StateDead && !now.Before(d.lastHeard) {
		d.restart(now)
		d.extendDeadline(now)
	}
}

// extendDeadline moves the deadline, if necessary, so that the peer has a mean round trip plus
// Margin to answer the probe that is sent at now.
func (d *chen) extendDeadline(now time.Time) {
	if limit := now.Add(d.meanRoundTrip() + d.cfg.Margin); limit.After(d.deadAt) {
		d.deadAt = limit
	}
}

// Step returns the Action for now.
func (d *chen) Step(now time.Time) heartbeat.Action {
	if d.state != heartbeat.StateDead && now.Sub(d.lastHeard) > maxDuration { // lastHeard is from a clock that was not set yet: start again
		d.Successor(now)
		return heartbeat.None
	}
	action, paused := d.step(now)
	if paused {
		d.extendDeadline(now)
	}
	return action
}

// Promise returns Bound plus the mean round trip.
func (d *chen) Promise() heartbeat.Promise {
	return heartbeat.Promise{Bound: d.cfg.Bound() + d.meanRoundTrip()}
}
