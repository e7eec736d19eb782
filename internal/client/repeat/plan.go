package repeat

//vigil:pure

import "time"

const (
	// poolSize limits the burst of repeats that a service gets when it becomes slow.
	poolSize = 256
	// ownRepeats is the number of repeats that each call brings: its first one, and its reserve.
	ownRepeats = 2
	// maxReserveWait is longer than an election of JetStream.
	maxReserveWait = 15 * time.Second
	// maxResumeWait is the time for answers to the attempts that the client has held while the connection was lost.
	maxResumeWait = 250 * time.Millisecond
)

// plan decides when one call is repeated, and whether it may use its own repeats.
type plan struct {
	wait      time.Duration
	reserveAt time.Time
	repeats   int // made so far
	own       int // repeats of its own that the call still has
}

// newPlan returns the plan for a call that starts now. deadline is zero for a call without one.
func newPlan(now, deadline time.Time, wait time.Duration) plan {
	keep := maxReserveWait
	if !deadline.IsZero() {
		keep = min(keep, deadline.Sub(now)/10*9) // the last tenth is for the answer
	}
	return plan{wait: wait, reserveAt: now.Add(keep), own: ownRepeats}
}

// interval returns the time from the latest attempt to the next one.
func (p *plan) interval() time.Duration { return p.wait << min(p.repeats, 2) }

// resumeWait returns the time from a reconnect to a repeat that was due before it.
func (p *plan) resumeWait() time.Duration { return min(p.wait, maxResumeWait) }

// usesPool reports whether the next repeat should come from the pool.
func (p *plan) usesPool() bool { return p.repeats > 0 }

// reserveIn returns how long the call waits for the pool before it uses its reserve. ok is false if it has used it.
func (p *plan) reserveIn(now time.Time) (d time.Duration, ok bool) {
	return p.reserveAt.Sub(now), p.own > 0
}
