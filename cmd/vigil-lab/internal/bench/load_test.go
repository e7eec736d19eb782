//go:build slow

package bench

import (
	"context"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

var brief = timing{
	warm: 50 * time.Millisecond, window: 100 * time.Millisecond, stall: load.SetupTimeout,
	connections: 20, pings: 200 * time.Millisecond, subscriptions: 2000,
}

// loads are short versions of the measurements that are not flows, with a condition for their result.
var loads = []struct {
	name    string
	options Options
	measure func(context.Context, *target) (sample, error)
	ok      func(sample) bool
}{
	{
		"requests", Options{},
		func(ctx context.Context, t *target) (sample, error) { return measureExchange(ctx, t, brief) },
		func(s sample) bool { return s.perSecond > 0 && s.p50 > 0 && s.p99 >= s.p50 },
	},
	{
		"client pings", Options{},
		func(ctx context.Context, t *target) (sample, error) { return measureClientPings(ctx, t, brief) },
		func(s sample) bool { return s.perSecond >= 10 && s.perSecond <= 40 && s.size == 20 },
	},
	{
		"broker pings", Options{PingInterval: time.Second},
		func(ctx context.Context, t *target) (sample, error) {
			var enough atomic.Int64 // whatever the machine's speed
			pinged := func(c *idleConns, _ time.Duration) (err error) {
				for err == nil && c.pings.Load() < 20 {
					err = fault.Wait(c.ctx, 10*time.Millisecond)
				}
				enough.Add(1_000_000)
				return err
			}
			return measurePings(ctx, t, timing{connections: 20}, pinged, func(*idleConns) *atomic.Int64 { return &enough })
		},
		func(s sample) bool { return true },
	},
	{
		"come and go", Options{},
		func(ctx context.Context, t *target) (sample, error) { return measureChurn(ctx, t, brief) },
		func(s sample) bool { return s.perSecond > 0 },
	},
	{
		"subscriptions", Options{},
		func(ctx context.Context, t *target) (sample, error) { return measureSubscriptions(ctx, t, brief) },
		func(s sample) bool { return s.size == 2000 && s.perSecond > 0 },
	},
	{
		"one is stuck", Options{},
		func(ctx context.Context, t *target) (sample, error) {
			return measureStuckFor(ctx, t, time.Second, time.Second)
		},
		func(s sample) bool {
			return len(s.healthy.seconds) == 2 && s.healthy.seconds[0].PerSecond > 0 && s.healthy.seconds[1].PerSecond > 0 && s.healthy.worst > 0 && s.p99 > 0
		},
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
				s, err := runLoad(t.Context(), contender(name), load.options, load.measure)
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
func runLoad(ctx context.Context, c Contender, o Options, measure func(context.Context, *target) (sample, error)) (sample, error) {
	t, err := c.start(ctx, o)
	if err != nil {
		return sample{}, fmt.Errorf("start: %w", err)
	}
	defer func() { _ = t.stop(Options{}) }()
	return measure(ctx, t)
}
