//go:build slow

package bench

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab"
	"vigil/internal/testenv"
)

var brief = timing{
	warm: 50 * time.Millisecond, window: 100 * time.Millisecond, stall: load.SetupTimeout,
	connections: 20, pings: 200 * time.Millisecond, subscriptions: 2000,
}

// loads are short versions of the measurements that are not flows, with a condition for their result.
var loads = []struct {
	name    string
	measure func(context.Context, *target) (sample, error)
	ok      func(sample) bool
}{
	{
		"requests",
		func(ctx context.Context, t *target) (sample, error) { return measureExchange(ctx, t, brief) },
		func(s sample) bool { return s.perSecond > 0 && s.p50 > 0 && s.p99 >= s.p50 },
	},
	{
		"client pings",
		func(ctx context.Context, t *target) (sample, error) { return measureClientPings(ctx, t, brief) },
		func(s sample) bool { return s.perSecond >= 10 && s.perSecond <= 40 && s.size == 20 },
	},
	{
		"come and go",
		func(ctx context.Context, t *target) (sample, error) { return measureChurn(ctx, t, brief) },
		func(s sample) bool { return s.perSecond > 0 },
	},
	{
		"subscriptions",
		func(ctx context.Context, t *target) (sample, error) { return measureSubscriptions(ctx, t, brief) },
		func(s sample) bool { return s.size == 2000 && s.perSecond > 0 },
	},
}

// TestLoads runs all measurements on both brokers at the same time: they wait most of the time.
func TestLoads(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	var wg sync.WaitGroup
	for _, load := range loads {
		for _, name := range []string{lab.Vigil, lab.NATSServer} {
			wg.Go(func() {
				s, err := runLoad(t.Context(), contender(name), load.measure)
				switch {
				case err != nil:
					t.Errorf("%s on %s: %v", load.name, name, err)
				case !load.ok(s) || runtime.GOOS == "linux" && !(s.peak > 0):
					t.Errorf("%s on %s: %+v", load.name, name, s)
				}
			})
		}
	}
	wg.Wait()
}

// runLoad starts a contender, measures it and ends it.
func runLoad(ctx context.Context, c Contender, measure func(context.Context, *target) (sample, error)) (sample, error) {
	t, err := c.start(ctx, Options{})
	if err != nil {
		return sample{}, fmt.Errorf("start: %w", err)
	}
	defer func() { _ = t.stop(Options{}) }()
	return measure(ctx, t)
}
