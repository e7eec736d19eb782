package proxy

import (
	"sync"
	"time"
)

// maxDeadWrites is how long a client may still publish after its session has failed. A client that reads has reconnected
// by then. One that only writes learns of the loss from a reset.
const maxDeadWrites = 2 * time.Second

// cutoff decides when to reset the client of a failed session. A client that publishes nothing gets no reset, as from a
// closed socket of its server. So it keeps its time to read.
type cutoff struct {
	mu sync.Mutex

	// Guarded by mu.
	at    time.Time   // zero while the session works
	timer *time.Timer // nil until the client has published after the failure
}

// fail is called when the client's messages may no longer reach the server. Only the first call counts.
func (c *cutoff) fail() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.at.IsZero() {
		c.at = time.Now().Add(maxDeadWrites)
	}
}

// schedule is called when the client has published. If the session has failed, reset is called in time.
func (c *cutoff) schedule(reset func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.at.IsZero() && c.timer == nil {
		c.timer = time.AfterFunc(time.Until(c.at), reset)
	}
}

// stop is called when the client's data has ended.
func (c *cutoff) stop() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.timer != nil {
		c.timer.Stop()
	}
}
