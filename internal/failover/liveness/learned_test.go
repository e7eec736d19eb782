package liveness

import (
	"fmt"
	"testing"
	"time"

	"vigil/heartbeat"
)

func TestOnlyFalseAlarmsSlowTheObjective(t *testing.T) {
	objective := heartbeat.Objective{Within: 5 * time.Second}
	for _, c := range []struct {
		name       string
		absence    time.Duration
		id         func(connection int) string
		wantSlower bool
	}{
		{"false alarms", time.Second, func(int) string { return "A" }, true},
		{"quick restarts", time.Second, func(n int) string { return fmt.Sprint(n) }, false},
		{"outages of an unknown server", time.Minute, func(int) string { return "" }, false},
	} {
		var learned Learned
		now := time.Now()
		for n := range 8 {
			d := learned.Detector(objective, ServerID{Address: "a:4222", ID: c.id(n)}, now)
			for range 100 {
				now = d.Next()
				d.Step(now)
				d.Answered(now, now.Add(20*time.Millisecond))
			}
			for action := heartbeat.None; action != heartbeat.Dead; action = d.Step(now) {
				now = d.Next()
			}
			now = now.Add(c.absence)
		}
		bound := learned.Last.Promise().Bound
		if isSlower := bound > objective.Within; isSlower != c.wantSlower {
			t.Errorf("after %s, the detection takes %v", c.name, bound)
		}
	}
}
