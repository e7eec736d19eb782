//go:build slow

package load

import (
	"math"
	"testing"
	"time"
)

func TestHistogram(t *testing.T) {
	var h, other Histogram
	if !math.IsNaN(h.Percentile(0.5)) {
		t.Error("a percentile of nothing")
	}
	for us := 1; us <= 1000; us++ {
		if us%2 == 0 {
			h.Add(time.Duration(us) * time.Microsecond)
		} else {
			other.Add(time.Duration(us) * time.Microsecond)
		}
	}
	h.Merge(&other)
	for share, want := range map[float64]float64{0.001: 1, 0.5: 500, 0.99: 990, 1: 1000} {
		if got := h.Percentile(share); got < want || got > want*1.125+1 {
			t.Errorf("%v: %v, want %v or up to an eighth more", share, got, want)
		}
	}
	// Every step ends where the next begins, up to hours.
	for i := range histogramSteps - 1 {
		end := time.Duration(stepEnd(i)) * time.Microsecond
		if a, b := histogramStep(end-time.Microsecond), histogramStep(end); a != i || b != i+1 {
			t.Fatalf("around the end of step %d, %v: steps %d and %d", i, end, a, b)
		}
	}
	if histogramStep(-time.Second) != 0 || histogramStep(1000*time.Hour) != histogramSteps-1 {
		t.Error("times out of range")
	}
}
