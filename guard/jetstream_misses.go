package guard

//vigil:pure

import "time"

const (
	// minConsumerSilence is longer than an election.
	minConsumerSilence = 18 * time.Second
	// maxMissGap is the longest gap within a run. nats.go reports a miss after two heartbeats, of
	// 30 s at most by default.
	maxMissGap = 65 * time.Second
	// minPause and maxPause limit the time between two connections that are closed because of
	// consumers.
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
	if r.first.IsZero() || arrived != r.arrived || now.Sub(r.last) > maxMissGap {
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
	p.length = min(max(2*p.length, minPause), maxPause)
	p.until = now.Add(p.length)
	return true
}
