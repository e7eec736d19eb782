//go:build slow

package report

import (
	"testing"
	"time"
)

func TestQuantile(t *testing.T) {
	var d []time.Duration
	for n := range 20 {
		d = append(d, time.Duration(n+1))
	}
	for q, want := range map[float64]time.Duration{0: 1, 0.5: 10, 0.95: 19, 1: 20} {
		if got := Quantile(d, q); got != want {
			t.Errorf("quantile %v is %d, want %d", q, got, want)
		}
	}
	if got := Quantile(d[:1], 0.95); got != 1 {
		t.Errorf("of one it is %d", got)
	}
}
