package search

//vigil:pure

import "time"

const (
	// FirstProgressTimeout is the longest time without progress at a server that has shown no sign of being busy.
	FirstProgressTimeout = 2 * time.Second
	// firstOverlap is when the first attempt is late with Host.Overlaps. A load balancer may have passed it to a dead server.
	firstOverlap = 2 * ParallelDelay
	// silentRetry is the time between attempts at a port that stays silent. It is nats.go's Timeout plus its ReconnectWait.
	silentRetry = 4 * time.Second
	// maxQueueTime is the longest wait in the queue of a busy server.
	maxQueueTime = 15 * time.Second
)

// Pace limits the attempts that begin while a connected one waits for a paused server.
type Pace int32

// The paces, from the fastest to the slowest.
const (
	NormalPace Pace = iota // the server is not known to be paused
	SlowPace               // no more often than nats.go
	OneAtATime
)

// allowsAnother reports whether another attempt may begin while one of this age is open.
func (p Pace) allowsAnother(age time.Duration) bool {
	return p == NormalPace || p == SlowPace && age >= silentRetry
}

// timeouts has the time limits of one attempt.
type timeouts struct {
	late  time.Duration // before INFO; it doubles with each attempt at the address
	login time.Duration // after INFO
}

// timeouts returns the limits for the attempt that has just begun. overlaps is Host.Overlaps.
func (p *Plan) timeouts(address string, overlaps bool) timeouts {
	e := p.entry(address)
	first := FirstProgressTimeout
	if overlaps {
		first = firstOverlap
	}
	t := timeouts{late: doubled(first, e.attempts-1, silentRetry), login: FirstProgressTimeout}
	switch {
	case e.wasDown: // all clients return at once, and one that left the queue would cause the same work again
		t.login = maxQueueTime
	case e.outcome.isBusy():
		t.login = doubled(FirstProgressTimeout, e.same, maxQueueTime)
	}
	return t
}

func doubled(d time.Duration, times int, limit time.Duration) time.Duration {
	return min(d<<min(times, 10), limit)
}
