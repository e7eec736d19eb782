package bench

import (
	"context"
	"fmt"
	"time"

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

	// For the scenario in which one subscriber stops reading. worst is the rate of the other subscribers in their worst
	// second, as a share of their usual rate. calmWorst is the same for the time before that subscriber stopped. calmP99
	// is the latency in that time, in microseconds.
	worst, calmWorst, calmP99 float64
	seconds                   []Second

	inTime bool  // for a failover: within its time limit
	herd   *Herd // nil if no clients had to reconnect
}

// noSample returns a sample without values.
func noSample() sample {
	return sample{
		perSecond: unknown, cpu: unknown, p50: unknown, p99: unknown, peak: unknown, size: unknown, each: unknown, allocs: unknown,
		worst: unknown, calmWorst: unknown, calmP99: unknown,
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

// stop sets the rate, the contender's CPU time per operation, and its peak memory in s.
func (w stopwatch) stop(s *sample) {
	end := startWatch(w.meter, w.count) // a second snapshot, to subtract w from
	done := float64(end.counted - w.counted)
	if w.cpuKnown && end.cpuKnown && done > 0 {
		s.cpu = micros(end.cpu-w.cpu) / done
	}
	s.perSecond, s.peak = done/end.began.Sub(w.began).Seconds(), w.meter.peak()
}

// surplusWait is how long the round waits after the last expected delivery, to detect surplus ones.
const surplusWait = 20 * time.Millisecond

// measure runs a measured round of a flow.
func (f flow) measure(ctx context.Context, t *target, timing timing) (sample, error) {
	return f.measureWith(ctx, t, timing, nil)
}

// measureWith runs a measured round of a flow. While the publishers publish, it calls meanwhile for the warm-up, and then
// again for the window. Each time, meanwhile must return after the given time. If meanwhile is nil, measureWith only waits.
func (f flow) measureWith(ctx context.Context, t *target, timing timing, meanwhile func(time.Duration) error) (sample, error) {
	s := noSample()
	expected, err := f.checkers(t.dialect)
	if err != nil {
		return s, err
	}
	p, err := f.connect(ctx, t.dialect, t.addr)
	defer p.closeAll()
	if err != nil {
		return s, err
	}
	p.readers.Go(func() { p.watchStall(timing.stall) }) // watchStall ends with the flow, and closeAll waits for it
	if err := p.receive(expected); err != nil {
		return s, err
	}
	chunks := f.chunks(t.dialect)
	p.publish(f.chunk(t.dialect), func(_, k int) []byte { return chunks[k%len(chunks)] })
	if meanwhile == nil {
		meanwhile = func(d time.Duration) error { return fault.Wait(p.ctx, d) }
	}
	if err := meanwhile(timing.warm); err != nil {
		return s, err
	}
	watch := startWatch(t.meter, p.window.total)
	if err := meanwhile(timing.window); err != nil {
		return s, err
	}
	watch.stop(&s)
	// Stop the publishers, and check that every message was delivered to each subscriber that must receive it.
	p.window.stop()
	if err := p.finish(); err != nil {
		return s, err
	}
	if err := fault.Wait(p.ctx, surplusWait); err != nil {
		return s, err
	}
	if got, want := p.window.total(), p.window.published()*int64(f.deliveriesPerMessage()); got != want {
		return s, fmt.Errorf("%d deliveries of %d messages, want %d", got, p.window.published(), want)
	}
	return s, nil
}

// checkers returns a function that returns a new checker for a subscriber. It returns nil if there are no subscribers.
func (f flow) checkers(d dialect) (func(int) (checker, error), error) {
	if f.subscribers == 0 {
		return nil, nil
	}
	first, err := f.repeatChecker(d)
	if err != nil {
		return nil, err
	}
	return func(int) (checker, error) { return first.copy(), nil }, nil
}
