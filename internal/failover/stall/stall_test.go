package stall

import (
	"maps"
	"testing"
	"time"
)

func TestOnlyABacklogWithoutProgressCounts(t *testing.T) {
	var tracker Tracker[string]
	for i, step := range []struct {
		backlogs map[string]int64
		want     time.Time
	}{
		{map[string]int64{"slow": 1}, time.Time{}},
		{map[string]int64{"slow": 2, "stuck": 7}, time.Time{}},
		{map[string]int64{"slow": 3, "stuck": 7}, time.Unix(1, 0)},
		{map[string]int64{"slow": 3, "stuck": 7}, time.Unix(1, 0)},
		{map[string]int64{"slow": 3}, time.Unix(2, 0)},
		{map[string]int64{"stuck": 7}, time.Time{}},
	} {
		if got := tracker.Since(time.Unix(int64(i), 0), maps.All(step.backlogs)); !got.Equal(step.want) {
			t.Errorf("step %d: %v, want %v", i, got, step.want)
		}
		if got := tracker.Latest(); !got.Equal(step.want) {
			t.Errorf("step %d: the latest result is %v, want %v", i, got, step.want)
		}
	}
}
