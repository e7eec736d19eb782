package bench

import (
	"context"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
	"vigil/internal/lab/fault"
)

// timing has the times and sizes of a round.
type timing struct {
	// warm is the length of the warm-up, and window the length of the measurement after it.
	warm, window time.Duration
	// stall is the maximum time without a delivery.
	stall time.Duration
	// bytes and messages limit the deliveries and the messages of a verifying round, approximately.
	bytes, messages int
	// connections is the number of idle connections. The system may allow fewer. pings is how long PINGs on them are
	// measured.
	connections int
	pings       time.Duration
	herd        int // how many clients reconnect at the same time
	// subscriptions is the number of subscriptions in the scenario that measures them.
	subscriptions int
}

// sample has the results of one round. A field that was not measured has the value unknown.
type sample struct {
	perSecond float64 // operations per second; Scenario.Counts has their name, such as "deliveries"
	cpu       float64 // the contender's CPU time for an operation, in microseconds
	p50, p99  float64 // latency in microseconds
	peak      float64 // the contender's memory, in KiB
	size      float64 // number of connections or subscriptions
	each      float64 // memory for a connection or subscription, in KiB
	allocs    float64 // a client's heap allocations for an operation

	herd *Herd // nil if no clients had to reconnect
}

// noSample returns a sample without values.
func noSample() sample {
	return sample{
		perSecond: unknown, cpu: unknown, p50: unknown, p99: unknown, peak: unknown, size: unknown, each: unknown, allocs: unknown,
	}
}

// stopwatch has the state at the beginning of a measurement: the time, the contender's CPU time, and the number of
// operations so far. stop computes the difference to the state at the end.
type stopwatch struct {
	meter    meter
	count    func() int64
	began    time.Time
	cpu      time.Duration
	cpuKnown bool
	counted  int64
}

func startWatch(m meter, count func() int64) stopwatch {
	w := stopwatch{meter: m, count: count, began: time.Now(), counted: count()}
	w.cpu, w.cpuKnown = m.cpu()
	return w
}

// awaitWindow waits for the window of a measurement. On a busy machine or disk, a window can pass without any
// operation, and the rate would be 0. awaitWindow then waits for more windows, up to timing.stall.
func (w stopwatch) awaitWindow(timing timing, wait func(time.Duration) error) error {
	for {
		err := wait(timing.window)
		if err != nil || w.count() != w.counted || time.Since(w.began) >= timing.stall {
			return err
		}
	}
}

// waitIn returns a function for awaitWindow that waits until ctx is done at the latest.
func waitIn(ctx context.Context) func(time.Duration) error {
	return func(d time.Duration) error { return fault.Wait(ctx, d) }
}

// stop sets the rate, the contender's CPU time per operation, and its peak memory in s.
func (w stopwatch) stop(s *sample) {
	end := startWatch(w.meter, w.count) // a second snapshot, to subtract w from
	done := float64(end.counted - w.counted)
	if w.cpuKnown && end.cpuKnown && done > 0 {
		s.cpu = micros(end.cpu-w.cpu) / done
	}
	s.perSecond, s.peak = done/end.began.Sub(w.began).Seconds(), w.meter.peak()
}

// measureFlow runs a measured round of a flow.
func measureFlow(ctx context.Context, f load.Flow, t *target, timing timing) (sample, error) {
	s := noSample()
	err := f.Run(ctx, t.dialect, t.addr, timing.stall, func(ctx context.Context, delivered func() int64) error {
		if err := fault.Wait(ctx, timing.warm); err != nil {
			return err
		}
		watch := startWatch(t.meter, delivered)
		if err := watch.awaitWindow(timing, waitIn(ctx)); err != nil {
			return err
		}
		watch.stop(&s)
		return nil
	})
	return s, err
}
