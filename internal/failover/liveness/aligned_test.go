package liveness

import (
	"math/rand/v2"
	"testing"
	"time"

	"vigil/heartbeat"
)

// With aligned checks, the first PING is sent at a shared tick, and a dead server is detected at the same time as
// without them.
func TestAlignedChecks(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for _, cfg := range []heartbeat.Config{
		heartbeat.Default(), heartbeat.Relaxed(), heartbeat.Within(20 * time.Millisecond),
		{Idle: time.Minute, Interval: 10 * time.Millisecond, Probes: 1},
		{Idle: 3 * time.Millisecond, Interval: time.Second, Probes: 1},
	} {
		firstPings := make(map[time.Time]bool)
		for range 200 {
			heard := epoch.Add(time.Duration(random.Int64N(int64(cfg.Idle))))
			d := cfg.Detector(heard)
			now := aligned(d.Next(), heard, cfg)
			firstPings[now] = true
			for d.Step(now) != heartbeat.Dead {
				now = aligned(d.Next(), heard, cfg)
			}
			if got := now.Sub(heard); got != cfg.Bound() {
				t.Fatalf("%+v: detected after %v, want %v", cfg, got, cfg.Bound())
			}
		}
		if cfg == heartbeat.Default() && len(firstPings) > 50 {
			t.Errorf("200 connections send their first PING at %d different times", len(firstPings))
		}
	}
}
