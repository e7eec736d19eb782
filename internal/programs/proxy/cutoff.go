package proxy

import (
	"sync"
	"time"
)

// maxDeadWrites is how long a client may still publish after its session has failed. A client that reads has reconnected
// by then. One that only writes learns of the loss from a reset.
const maxDeadWrites = 2 * time.Second

// cutoffSteps divides that time. A stall of the proxy counts as one step, so it can still read what the client has written
// meanwhile. The reset would discard that.
const cutoffSteps = 16

// cutoff decides when to reset the client of a failed session. A client that publishes nothing gets no reset, as from a
// closed socket of its server. So it keeps its time to read.
type cutoff struct {
	mu sync.Mutex

	// Guarded by mu.
	timer     *time.Timer // nil while the session works
	steps     int         // since the failure
	reset     func()      // nil until the client has published after the failure
	isStopped bool
}

// fail is called when the client's messages may no longer reach the server. Only the first call counts.
func (c *cutoff) fail() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer == nil {
		c.timer = time.AfterFunc(maxDeadWrites/cutoffSteps, c.step)
	}
}

// schedule is called when the client has published. If the session has failed, reset is called in time.
func (c *cutoff) schedule(reset func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer == nil || c.reset != nil {
		return
	}
	c.reset = reset
	if c.steps >= cutoffSteps {
		c.timer.Reset(0)
	}
}

func (c *cutoff) step() {
	if reset := c.countStep(); reset != nil {
		reset()
	}
}

// countStep returns the reset if it is due.
func (c *cutoff) countStep() (reset func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.isStopped {
		return nil
	}
	c.steps++
	if c.steps < cutoffSteps {
		c.timer.Reset(maxDeadWrites / cutoffSteps)
		return nil
	}
	return c.reset
}

// stop is called when the client's data has ended.
func (c *cutoff) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.isStopped = true
}
