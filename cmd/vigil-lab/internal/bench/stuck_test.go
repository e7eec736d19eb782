//go:build slow

package bench

import (
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
)

func TestDisturbance(t *testing.T) {
	seconds := make([]load.Histogram, 5)
	fill := func(second, n int, took time.Duration) {
		for range n {
			seconds[second].Add(took)
		}
	}
	fill(0, 100, time.Millisecond)
	fill(1, 98, time.Millisecond)
	fill(2, 100, 5*time.Millisecond)
	fill(3, 50, 5*time.Millisecond)
	s := disturbance(seconds[:4], 2)
	if s.healthy.worst != 50./99 || s.healthy.calmWorst != 98./99 || s.perSecond != 75 {
		t.Errorf("worst %v, before %v, rate %v", s.healthy.worst, s.healthy.calmWorst, s.perSecond)
	}
	if s.p99 < 5000 || s.healthy.calmP99 < 1000 || s.healthy.calmP99 > 1200 {
		t.Errorf("p99 %v, before %v", s.p99, s.healthy.calmP99)
	}
	if len(s.healthy.seconds) != 4 || s.healthy.seconds[1].Stuck || !s.healthy.seconds[2].Stuck {
		t.Errorf("seconds %+v", s.healthy.seconds)
	}
}
