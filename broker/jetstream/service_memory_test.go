package jetstream

import (
	"math"
	"testing"

	"vigil/broker"
)

// With a lower limit, the garbage collector would run all the time when the streams are full.
func TestMemoryLimitIncludesStreams(t *testing.T) {
	const budget, unlimited = 100 << 20, math.MaxInt64
	for _, c := range []struct {
		name    string
		budget  int
		streams *Config
		allowed int64 // without the space for garbage
	}{
		{"no streams", budget, nil, budget},
		{"defaults", budget, &Config{}, 3*budget + budget/8}, // clients, messages, the index and the cache
		{"more than the budget", budget, &Config{MaxMemory: 8 << 30}, 2*budget + budget/8 + 8<<30},
		{"only on disk", budget, &Config{MaxMemory: -1, Dir: t.TempDir()}, 2*budget + budget/4 + diskMemory},
		{"largest value", budget, &Config{MaxMemory: math.MaxInt64}, unlimited},
		{"no budget", -1, &Config{MaxMemory: 1 << 20}, unlimited},
	} {
		t.Run(c.name, func(t *testing.T) {
			cfg := broker.Config{Port: broker.RandomPort, MemoryBudget: c.budget}
			if c.streams != nil {
				cfg.Participants = []broker.Participant{New(*c.streams)}
			}
			b, err := broker.Start(cfg)
			if err != nil {
				t.Fatal(err)
			}
			defer stop(t, b)
			want := c.allowed
			if want != unlimited {
				want += want / 5
			}
			if got := b.MemoryLimit(); got != want {
				t.Errorf("the limit is %d, want %d", got, want)
			}
		})
	}
}
