package move

import (
	"math"
	"testing"
)

func TestPercent(t *testing.T) {
	for p, want := range map[Progress]int{
		{}:                                       100, // an empty stream
		{First: 1, Goal: 200}:                    0,
		{First: 1, Reached: 50, Goal: 200}:       25,
		{First: 1, Reached: 999, Goal: 1000}:     99,
		{First: 1, Reached: 210, Goal: 200}:      100,
		{First: 1001, Goal: 1100}:                0,
		{First: 1001, Reached: 1010, Goal: 1100}: 10, // older messages have expired
		{First: 1001, Reached: 5, Goal: 1000}:    0,
		{First: 1, Reached: math.MaxUint64 - 1, Goal: math.MaxUint64}: 99,
	} {
		if got := p.percent(); got != want {
			t.Errorf("%#v: %d%%, want %d%%", p, got, want)
		}
	}
}
