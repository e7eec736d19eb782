package throttle

import (
	"testing"
	"time"
)

func TestRate(t *testing.T) {
	var r Rate
	now := time.Unix(1e9, 0)
	for second := range 2 {
		for i, want := range []bool{true, true, false, false} {
			if got := r.Allow(2, now.Add(time.Duration(second)*time.Second)); got != want {
				t.Errorf("second %d, event %d: %v, want %v", second, i, got, want)
			}
		}
	}
	if !r.Allow(0, now) {
		t.Error("0 must mean no limit")
	}
}
