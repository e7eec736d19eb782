//go:build slow

package twoservers_test

import (
	"sync/atomic"
	"time"

	"vigil/heartbeat"
	"vigil/subscriber"
)

// connectForFailover is like connect, but the client suspects no server until it is protected.
//
// A failover has a deaf window if the main server was suspect shortly before the second line began:
// older messages may still wait in its routes. A busy machine causes such a silence.
func (c *cluster) connectForFailover(urls string, cfg subscriber.Config) *client {
	c.t.Helper()
	beat := &delayedHeartbeat{Config: quickHeartbeat}
	if cfg.Heartbeat != nil {
		beat.Config = cfg.Heartbeat.(heartbeat.Config)
	}
	cfg.Heartbeat = beat
	cfg.OnEvent = func(e subscriber.Event) {
		if e.Kind == subscriber.EventProtected {
			beat.hasBegun.Store(true)
		}
	}
	return c.connect(urls, cfg)
}

// delayedHeartbeat ignores all silence until hasBegun is set.
type delayedHeartbeat struct {
	heartbeat.Config
	hasBegun atomic.Bool
}

func (h *delayedHeartbeat) Detector(now time.Time) heartbeat.Detector {
	return &delayedDetector{Schedule: heartbeat.NewSchedule(h.Config, now), hasBegun: &h.hasBegun}
}

type delayedDetector struct {
	heartbeat.Schedule
	hasBegun *atomic.Bool
}

func (d *delayedDetector) Step(now time.Time) heartbeat.Action {
	if !d.hasBegun.Load() {
		d.Heard(now)
	}
	return d.Schedule.Step(now)
}
