package research

//vigil:pure

import (
	"math"
	"time"

	"vigil/heartbeat"
)

const (
	minInterval  = 3 * time.Millisecond             // as in a heartbeat.Config
	maxDuration  = time.Duration(math.MaxInt64 / 2) // keeps sums of times from overflowing
	maxRoundTrip = time.Hour                        // a longer one comes from a wrong clock
	maxWindow    = 10_000                           // limits the memory of a detector
)

// steadyProber is the common part of the detectors chen and phi. It sends probes at a fixed rate,
// whether or not bytes arrive, and declares the peer dead at a deadline. Each of the two computes
// this deadline in its own way.
type steadyProber struct {
	interval time.Duration // between two probes

	lastHeard time.Time     // when the last byte arrived, or when the Detector was created
	deadAt    time.Time     // when the peer is declared dead if nothing arrives before
	grace     time.Duration // the shortest time that the peer has to answer the first probe after a byte

	nextProbe             time.Time // when the next probe is due
	firstProbe, lastProbe time.Time // unanswered probes since the last byte or pause
	probes, pauses        int
	late                  time.Duration // the longest delay of a Step since the last byte
	state                 heartbeat.State
}

func newSteadyProber(interval time.Duration, now time.Time) steadyProber {
	return steadyProber{interval: interval, lastHeard: now, nextProbe: now.Add(interval)}
}

// recordHeard records a byte that arrived at now. It returns false if the byte changes nothing: the
// peer is dead, or now is not after lastHeard.
func (p *steadyProber) recordHeard(now time.Time) bool {
	if p.state == heartbeat.StateDead || !now.After(p.lastHeard) {
		return false
	}
	p.lastHeard = now
	p.probes, p.pauses, p.late, p.state = 0, 0, 0, heartbeat.StateAlive
	if latest := now.Add(p.interval); p.nextProbe.After(latest) { // the clock was set back
		p.nextProbe = latest
	}
	return true
}

// setDeadline sets deadAt and grace.
func (p *steadyProber) setDeadline(limit time.Time, grace time.Duration) {
	p.deadAt, p.grace = limit, grace
}

// maxLateness returns how late a Step may be. If it is later, this process was stopped, and the
// silence proves nothing.
func (p *steadyProber) maxLateness() time.Duration { return min(p.interval, p.grace) / 2 }

// suspectAt returns when an unanswered probe makes the peer suspect.
func (p *steadyProber) suspectAt() time.Time { return p.deadAt.Add(-p.grace / 2) }

// Next returns when Step must be called.
func (p *steadyProber) Next() time.Time {
	next := p.deadAt
	if p.state == heartbeat.StateDead {
		return next
	}
	if p.nextProbe.Before(next) {
		next = p.nextProbe
	}
	if suspectAt := p.suspectAt(); p.state == heartbeat.StateAlive && suspectAt.Before(next) {
		next = suspectAt
	}
	return next
}

// restart ignores the unanswered probes, because this process did not run until now. A new probe is
// due at once, and deadAt leaves the peer the time to answer it.
func (p *steadyProber) restart(now time.Time) {
	p.pauses++
	p.probes, p.nextProbe = 0, now
	if limit := now.Add(p.grace); limit.After(p.deadAt) {
		p.deadAt = limit
	}
}

// step is the common part of Step for chen and phi. paused is true if this process was stopped. The
// caller must then correct its own measurements.
func (p *steadyProber) step(now time.Time) (action heartbeat.Action, paused bool) {
	if p.state == heartbeat.StateDead {
		return heartbeat.Dead, false
	}
	late := now.Sub(p.Next())
	paused = late > p.maxLateness()
	if paused {
		p.restart(now)
	}
	p.late = max(p.late, late)
	if !now.Before(p.deadAt) {
		p.state = heartbeat.StateDead
		return heartbeat.Dead, paused
	}
	if !now.Before(p.suspectAt()) && p.probes > 0 {
		p.state = heartbeat.StateSuspect
	}
	if now.Before(p.nextProbe) {
		return heartbeat.None, paused
	}
	p.nextProbe = p.nextProbe.Add(p.interval) // in the future, because maxLateness is less than interval
	if p.probes == 0 {
		p.firstProbe = now
	}
	p.lastProbe = now
	p.probes++
	return heartbeat.Probe, paused
}

// Hint makes the next probe due at now, unless one is already unanswered.
func (p *steadyProber) Hint(now time.Time) {
	if p.state != heartbeat.StateDead && p.probes == 0 && !now.Before(p.lastHeard) && now.Before(p.nextProbe) {
		p.nextProbe = now
	}
}

// State returns whether the peer is alive, suspect or dead, as of the last call.
func (p *steadyProber) State() heartbeat.State { return p.state }

// Evidence returns how long the peer has been silent at now, and how many probes are unanswered.
func (p *steadyProber) Evidence(now time.Time) heartbeat.Evidence {
	e := heartbeat.Evidence{LastHeard: p.lastHeard, Silence: max(0, now.Sub(p.lastHeard)), Probes: p.probes, Pauses: p.pauses, Late: p.late}
	if p.probes > 0 {
		e.FirstProbe, e.LastProbe = p.firstProbe, p.lastProbe
	}
	return e
}
