package bench

import (
	"context"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/worker"
)

// In the scenarios for clients, the contender is a worker process that uses a client library. It connects to a broker,
// which is the bench's first contender. This process connects to the same broker, without a client library. It publishes
// what the client receives, receives what the client publishes, or answers the client's requests.

// clientWindow waits for the warm-up, and then measures the client during the window. Meanwhile other goroutines keep
// the client busy. They send their error to failed.
func (t *target) clientWindow(ctx context.Context, c *worker.Control, timing timing, failed <-chan error) (sample, error) {
	s := noSample()
	wait := func(d time.Duration) error {
		timer := time.NewTimer(d)
		defer timer.Stop()
		select {
		case <-timer.C:
			return nil
		case err := <-failed:
			return err
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	if err := wait(timing.warm); err != nil {
		return s, err
	}
	before, err := c.Ask(worker.Reset)
	if err != nil {
		return s, err
	}
	latest := before
	watch := startWatch(t.meter, func() int64 { return latest.Ops }) // watch.stop calls the function again
	err = watch.awaitWindow(timing, func(window time.Duration) (err error) {
		if err = wait(window); err == nil {
			latest, err = c.Ask(worker.Query)
		}
		return err
	})
	if err != nil {
		return s, err
	}
	watch.stop(&s)
	if done := latest.Ops - before.Ops; done > 0 {
		s.allocs = float64(latest.Mallocs-before.Mallocs) / float64(done)
	}
	if latest.P50 > 0 { // the client has measured latencies
		s.p50, s.p99 = latest.P50, latest.P99
	}
	return s, nil
}
