package bench

import (
	"context"
	"math"
	"sync"
	"time"

	"vigil/cmd/vigil-lab/internal/bench/load"
)

// Constants of the scenarios with frozen subscribers. The brokers close a subscriber if 64 MiB are queued for it, or if a
// write blocks for 10 s. A burst stays below both limits, so the subscribers are connected during the whole measurement.
const (
	frozenSubscribers = 100
	frozenSize        = 1 << 10 // payload size, in bytes
	frozenMessages    = 60_000
	frozenMaxTime     = 5 * time.Second
	// frozenMaxMemory is in KiB. A broker that copies the whole burst for each subscriber would need 6 GiB.
	frozenMaxMemory = 1 << 20
)

// Values of frozenLoad.sidStep.
const (
	equalSIDs     = 0
	differentSIDs = 1
)

// frozenLoad is a burst to one healthy subscriber and to many that never read.
type frozenLoad struct {
	subscribers int // number of frozen subscribers
	sidStep     int // difference between the subscription IDs of two subscribers
	messages    int
	// The burst ends early after maxTime, or when the broker's memory reaches maxMemory, in KiB.
	maxTime   time.Duration
	maxMemory float64
}

func newFrozenLoad(sidStep int) frozenLoad {
	return frozenLoad{subscribers: frozenSubscribers, sidStep: sidStep, messages: frozenMessages, maxTime: frozenMaxTime, maxMemory: frozenMaxMemory}
}

// measure runs a round of three bursts: a warm-up, one without the frozen subscribers, and one with them.
func (l frozenLoad) measure(ctx context.Context, t *target, timing timing) (sample, error) {
	ctx, closeConns := context.WithCancel(ctx)
	defer closeConns()
	if math.IsNaN(t.meter.peak()) { // the memory is unknown on this system, so assume a copy for each subscriber
		l.messages = min(l.messages, int(l.maxMemory*1024/frozenSize)/l.subscribers)
	}
	flow := load.SimpleFlow(1, 1, frozenSize)
	if _, err := l.burst(ctx, flow, t, timing); err != nil {
		return noSample(), err
	}
	calm, err := l.burst(ctx, flow, t, timing)
	if err != nil {
		return noSample(), err
	}
	frozen, err := flow.Freeze(ctx, t.dialect, t.addr, l.subscribers, l.sidStep)
	if err != nil {
		return noSample(), err
	}
	s, err := l.burst(ctx, flow, t, timing)
	if err != nil {
		return noSample(), err
	}
	s.healthy.rateShare = s.perSecond / calm.perSecond
	return s, frozen.CheckConnected(ctx, t.dialect, t.addr)
}

// burst measures one burst.
func (l frozenLoad) burst(ctx context.Context, flow load.Flow, t *target, timing timing) (sample, error) {
	var watcher sync.WaitGroup
	defer watcher.Wait()
	publishing, stop := context.WithTimeout(ctx, l.maxTime)
	defer stop()
	// This goroutine ends with the context. burst waits for it.
	watcher.Go(func() {
		t.meter.awaitPeak(publishing, l.maxMemory)
		stop()
	})
	var delivered int64
	watch := startWatch(t.meter, func() int64 { return delivered })
	delivered, took, err := flow.Burst(ctx, t.dialect, t.addr, timing.stall, l.messages, publishing.Done())
	s := noSample()
	watch.stop(&s)
	s.healthy.burst = float64(delivered)
	s.perSecond = s.healthy.burst / took.Seconds() // the stopwatch includes the time to connect
	return s, err
}
