package jetstream

//vigil:pure

import (
	"math"
	"time"
)

// checkPause sets c.paused, and publishes an advisory if a pause has ended. It returns the time of
// its next call.
func (c *consumer) checkPause() (next int64) {
	if remaining := c.config.PauseRemaining(c.env.clock.Wall()); remaining > 0 {
		c.paused = true
		return c.env.clock.In(remaining)
	}
	if c.paused {
		c.advisePause()
	}
	return math.MaxInt64
}

// advisePause sets c.paused, and publishes an advisory with this state.
func (c *consumer) advisePause() {
	c.paused = c.config.PauseRemaining(c.env.clock.Wall()) > 0
	c.advise("pause", map[string]any{"paused": c.paused, "pause_until": c.config.PauseUntil})
}

// pause sets pause_until, and publishes an advisory. With a time in the past, the consumer continues.
func (c *consumer) pause(until time.Time) {
	c.config.PauseUntil = until
	c.advisePause()
}
