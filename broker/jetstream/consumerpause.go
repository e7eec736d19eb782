package jetstream

//vigil:pure

import (
	"math"
	"time"

	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
)

// checkPause sets c.paused, and publishes an advisory if a pause has ended. It returns the time of
// its next call.
func (c *consumer) checkPause(env *consumerEnv) (next int64) {
	if remaining := c.config.PauseRemaining(env.now + env.clockOffset); remaining > 0 {
		c.paused = true
		return clock.After(env.now, remaining)
	}
	if c.paused {
		c.advisePause(env)
	}
	return math.MaxInt64
}

// advisePause sets c.paused, and publishes an advisory with this state.
func (c *consumer) advisePause(env *consumerEnv) {
	c.paused = c.config.PauseRemaining(env.now+env.clockOffset) > 0
	env.publishAdvisory(c, "pause", map[string]any{"paused": c.paused, "pause_until": c.config.PauseUntil})
}

// consumerPause pauses a consumer until a time. Without a time, or with one in the past, the
// consumer continues.
func (e *engine) consumerPause(r *api.Request) (any, *api.Error) {
	var request struct {
		PauseUntil time.Time `json:"pause_until"`
	}
	if err := r.Parse(&request); err != nil {
		return nil, err
	}
	until, err := api.InUTC(request.PauseUntil)
	if err != nil {
		return nil, err
	}
	c, err := e.consumer(r)
	if err != nil {
		return nil, err
	}
	if !until.Equal(c.config.PauseUntil) {
		c.config.PauseUntil = until
		c.saveConfig()
		c.advisePause(e.newEnv(c.stream))
		e.wake(c)
	}
	remaining := c.config.PauseRemaining(e.clock.Wall())
	return struct {
		api.Head
		Paused     bool          `json:"paused"`
		PauseUntil time.Time     `json:"pause_until"`
		Remaining  time.Duration `json:"pause_remaining,omitempty"`
	}{api.NewHead(r.Kind), remaining > 0, until, remaining}, nil
}
