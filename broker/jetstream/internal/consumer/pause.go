package consumer

//vigil:pure

import (
	"math"
	"time"
)

// checkPause sets c.paused, and publishes an advisory if a pause has ended. It returns the time of
// its next call.
func (c *State) checkPause() (next int64) {
	if remaining := c.Config.PauseRemaining(c.env.Clock.Wall()); remaining > 0 {
		c.paused = true
		return c.env.Clock.In(remaining)
	}
	if c.paused {
		c.advisePause()
	}
	return math.MaxInt64
}

// advisePause sets c.paused, and publishes an advisory with this state.
func (c *State) advisePause() {
	c.paused = c.Config.PauseRemaining(c.env.Clock.Wall()) > 0
	c.advise("pause", map[string]any{"paused": c.paused, "pause_until": c.Config.PauseUntil})
}

// Pause sets pause_until, and publishes an advisory. With a time in the past, the consumer continues.
func (c *State) Pause(until time.Time) {
	c.Config.PauseUntil = until
	c.advisePause()
}
