package heartbeat

//vigil:pure

import (
	"math"
	"time"
)

// Limits for the Configs that an Objective chooses. T is the target for Bound, nine tenths of
// Within.
const (
	maxObjectiveProbes = 64 // maximum of Probes
	// The Interval between datagrams is at least T/24, and at least minInterval. A shorter one
	// would leave too little time for a late Step, which may be late by half an Interval.
	intervalDivisor = 24
	// The probing time, from the first probe to Dead, is at least T/4. So a peer that pauses for
	// less than T/4 is not declared dead.
	probingDivisor = 4
	// If no Config with a Bound of T meets the objective, Bound may be up to ten times T.
	maxStretch = 10
)

// Configure returns the Config that meets both goals on a known network with the fewest probes, and
// its Promise on that network. It measures nothing. late(d) is the probability that a probe has no
// answer after d, because the answer takes longer or is lost; it must not grow with d.
// research.Cantelli returns such a function for a mean and a deviation.
//
// If the network is too bad for both goals, the Promise is Broken. The Config then has a longer
// Bound than Within, up to ten times as long, to raise fewer false alarms.
func (o Objective) Configure(late func(d time.Duration) float64) (Config, Promise) {
	// This is the configurator of Chen, Toueg and Aguilera (section 4 of the paper named in
	// design.go). Their detector sends a heartbeat every η, and they find the largest η. This one
	// sends probes only during a silence, so it finds the cheapest combination of Idle, Interval
	// and Probes. A silence leads to a false alarm if none of its probes is answered before the
	// peer is declared dead. The probability P of that is
	//
	//	Datagrams:  P = late(Interval) × late(2 Interval) × … × late(Probes × Interval)
	//	streams:    P = late(Probes × Interval)
	//
	// because datagrams are lost independently, while in a stream everything waits for the first
	// lost packet. A silence begins every Idle, so the mean time between two false alarms is Idle /
	// P. This is the promised Recurrence.
	return o.WithDefaults().configure(tails{oneProbe: late, wholeSilence: never})
}

// A tail returns the probability that an answer takes d or longer, or never arrives.
type tail = func(d time.Duration) float64

// tails has the probabilities that a Detector has measured.
type tails struct {
	oneProbe     tail // that one probe has no answer after d; for a stream, any byte is an answer
	wholeSilence tail // that a silence lasts for d or longer after its first probe, however many probes follow
}

func (o Objective) configure(t tails) (Config, Promise) {
	bound := o.Within / 10 * 9
	// If the objective needs a longer Bound, try in steps of a tenth.
	for b := bound; b < maxStretch*bound; b += b / 10 {
		if c, ok := o.cheapest(b, t); ok {
			return c, o.promise(c, t)
		}
	}
	c := o.longestWait(maxStretch * bound)
	return c, o.promise(c, t)
}

// promise returns the Promise of c.
func (o Objective) promise(c Config, t tails) Promise {
	p := Promise{Bound: c.Bound(), Recurrence: o.recurrence(c, t)}
	p.Broken = p.Bound > o.Within || p.Recurrence < o.Recurrence
	return p
}

// recurrence returns the mean time between two false alarms with c.
func (o Objective) recurrence(c Config, t tails) time.Duration {
	probing := time.Duration(c.Probes) * c.Interval // from the first probe to Dead
	falseAlarm := t.oneProbe(probing)
	if o.Datagrams {
		for j := 1; j < c.Probes; j++ {
			falseAlarm *= t.oneProbe(time.Duration(j) * c.Interval)
		}
	}
	falseAlarm = max(falseAlarm, t.wholeSilence(probing))
	mean := float64(c.Idle) / falseAlarm
	if !(mean < float64(maxDuration)) { // also true for +Inf and NaN, if falseAlarm is 0
		return maxDuration
	}
	return time.Duration(mean)
}

// cheapest returns the Config with the given Bound that sends the fewest probes and meets the goal
// for false alarms. ok is false if no such Config exists.
func (o Objective) cheapest(bound time.Duration, t tails) (best Config, ok bool) {
	if !o.Datagrams {
		return o.cheapestStream(bound, t)
	}
	lowestCost := math.Inf(1)
	for probes := 1; probes <= maxObjectiveProbes; probes++ {
		shortest := max(o.shortestInterval(), bound/probingDivisor/time.Duration(probes))
		for interval := shortest; interval <= o.Within/5; interval += max(interval/4, 1) {
			c := Config{Idle: bound - time.Duration(probes)*interval, Interval: interval, Probes: probes}
			if c.Idle < max(minInterval, bound/10, c.minIdle()) { // a longer interval leaves even less Idle
				break
			}
			if o.recurrence(c, t) < o.Recurrence {
				continue
			}
			if cost := c.cost(t.oneProbe); cost < lowestCost {
				best, lowestCost, ok = c, cost, true
			}
		}
	}
	return best, ok
}

// shortestInterval returns the shortest Interval between datagrams.
func (o Objective) shortestInterval() time.Duration {
	return max(minInterval, o.Within/10*9/intervalDivisor)
}

// cost returns how many probes c sends per second on an idle connection. Each Idle ends with one
// probe. Another one follows only if the answer is late.
func (c Config) cost(late tail) float64 {
	probes := 1.0
	for j := 1; j < c.Probes; j++ {
		probes += late(time.Duration(j) * c.Interval)
	}
	return probes / c.Idle.Seconds()
}

// cheapestStream does the work of cheapest for a stream. In a stream, only the probing time
// matters, not the number of probes. The shortest probing time that meets the goal leaves the
// longest Idle, and so needs the fewest probes.
func (o Objective) cheapestStream(bound time.Duration, t tails) (Config, bool) {
	shortest := max(3*minInterval, bound/probingDivisor)
	for probing := shortest; probing <= bound-max(minInterval, bound/10); probing += max(probing/16, 1) {
		c := streamConfig(bound-probing, probing/3)
		if c.Idle < c.minIdle() {
			break
		}
		if o.recurrence(c, t) >= o.Recurrence {
			return c, true
		}
	}
	return Config{}, false
}

// streamConfig returns a Config with three Intervals and the same Burst as Within.
func streamConfig(idle, interval time.Duration) Config {
	return Config{Idle: idle, Interval: interval, Probes: 3, Burst: burstFor(interval)}
}

// longestWait returns the Config for a network on which no Config meets the objective. Idle is
// short, so that most of bound is left for answers.
func (o Objective) longestWait(bound time.Duration) Config {
	if !o.Datagrams {
		c := streamConfig(bound/10, bound/10*3)
		if c.Idle < c.minIdle() { // Nearer would return true: choose a longer Idle
			c = streamConfig(bound/7, bound/7*2)
		}
		return c
	}
	probing := bound - bound/10
	probes := min(maxObjectiveProbes, probing/minInterval)
	return Config{Idle: bound / 10, Interval: probing / probes, Probes: int(probes)}
}
