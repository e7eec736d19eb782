package subscriber

//vigil:pure

import "time"

// pauseBudget limits how long the connection's reader waits for space in full queues. A short wait delays the broker
// during a burst, and avoids dropped messages. But while the reader waits it also receives no PONG. So it waits for
// at most half of each window, for all subscriptions together. A window is a sixth of the heartbeat's Bound. With the
// default heartbeat it has 300 ms, so the reader waits for up to 150 ms. In the other half the reader receives the
// PONGs of a healthy broker, even if all subscriptions are slow.
type pauseBudget struct {
	// Fixed after construction.
	window, budget time.Duration

	// Owned by the connection's reader. There is only one at a time.
	windowStart time.Time
	spent       time.Duration
}

// maxPauseBudget limits the wait if the heartbeat is slow. Bursts are shorter than this.
const maxPauseBudget = 200 * time.Millisecond

func newPauseBudget(bound time.Duration) pauseBudget {
	window := bound / 6
	return pauseBudget{window: window, budget: min(window/2, maxPauseBudget)}
}

// remaining returns the longest wait allowed at now. 0 means: do not wait.
func (p *pauseBudget) remaining(now time.Time) time.Duration {
	if now.Sub(p.windowStart) >= p.window {
		p.windowStart, p.spent = now, 0
	}
	return max(0, p.budget-p.spent)
}

// spend subtracts a wait from the budget.
func (p *pauseBudget) spend(d time.Duration) { p.spent += d }
