package guard

//vigil:pure

import "time"

const (
	// minConsumerSilence is longer than the election of a consumer's leader, which also stops its
	// heartbeats.
	minConsumerSilence = 18 * time.Second
	// maxMissGap is the longest time between two misses of a run. nats.go reports a miss after two
	// heartbeat intervals, and allows 30 s for that of a pull consumer. 5 s are a margin.
	maxMissGap = 65 * time.Second
	// minPause and maxPause limit the length of a closePause.
	minPause = time.Minute
	maxPause = time.Hour
)

// missRun has the heartbeats that a consumer has missed in a row: with no message and no heartbeat
// between them.
type missRun struct {
	first, last time.Time // zero before the first miss
	arrived     uint64    // the count of arrivals at these misses
}

// add records a missed heartbeat. arrived is a count that changes with each message or heartbeat of
// the consumer. add reports whether the run is long enough to close the connection.
func (r *missRun) add(now time.Time, arrived uint64) bool {
	hasReceived := arrived != r.arrived
	isAfterGap := now.Sub(r.last) > maxMissGap
	if r.first.IsZero() || hasReceived || isAfterGap {
		*r = missRun{first: now, arrived: arrived}
	}
	r.last = now
	return now.Sub(r.first) >= minConsumerSilence
}

// closePause keeps the consumers of a connection from closing it again and again.
type closePause struct {
	until  time.Time
	length time.Duration
}

func (p *closePause) isOver(now time.Time) bool { return !now.Before(p.until) }

// begin starts the next pause. It returns false if the previous one is not over.
func (p *closePause) begin(now time.Time) bool {
	if !p.isOver(now) {
		return false
	}
	if now.Sub(p.until) > maxPause { // the consumers have worked for long: begin again
		p.length = 0
	}
	doubled := 2 * p.length // the previous close has not helped for long
	p.length = min(max(doubled, minPause), maxPause)
	p.until = now.Add(p.length)
	return true
}
