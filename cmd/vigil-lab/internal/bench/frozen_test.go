//go:build slow

package bench

import (
	"context"
	"math"
	"runtime"
	"strings"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab"
)

func TestFrozenSubscribers(t *testing.T) {
	t.Parallel()
	for _, name := range []string{lab.Vigil, lab.NATSServer} {
		for _, sidStep := range []int{equalSIDs, differentSIDs} {
			l := frozenLoad{subscribers: 3, sidStep: sidStep, messages: 250, maxTime: time.Hour, maxMemory: frozenMaxMemory}
			s, err := runLoad(t.Context(), contender(name), Options{}, func(ctx context.Context, broker *target) (sample, error) {
				return l.measure(ctx, broker, brief)
			})
			if err != nil {
				t.Fatalf("%s, step %d: %v", name, sidStep, err)
			}
			r := newResult(Scenario{}, name, &scenarioResults{samples: []sample{s}})
			if j := r.json(); *j.Burst != 250 || *j.PerSecond <= 0 || *j.RateShare <= 0 {
				t.Errorf("%s, step %d: %+v", name, sidStep, s)
			}
			var notes strings.Builder
			WriteNotes(&notes, Bench{Contenders: make([]Contender, 2)}, []Result{r}, nil)
			if !strings.Contains(notes.String(), "250 of 60000 messages") {
				t.Errorf("the notes do not report the short burst:\n%s", &notes)
			}
		}
	}
}

func TestBurstEndsAtItsLimits(t *testing.T) {
	t.Parallel()
	const messages = 10_000_000
	limits := []frozenLoad{{messages: messages, maxTime: time.Millisecond, maxMemory: math.Inf(1)}}
	if runtime.GOOS == "linux" {
		limits = append(limits, frozenLoad{messages: messages, maxTime: time.Hour, maxMemory: 1})
	}
	for _, l := range limits {
		s, err := runLoad(t.Context(), contender(lab.Vigil), Options{}, func(ctx context.Context, broker *target) (sample, error) {
			return l.burst(ctx, load.SimpleFlow(1, 1, frozenSize), broker, brief)
		})
		if err != nil || s.healthy.burst >= messages {
			t.Errorf("%+v: %v messages, error %v", l, s.healthy.burst, err)
		}
	}
}
