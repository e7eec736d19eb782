package bench

import (
	"context"
	"fmt"
	"sync/atomic"
	"time"

	"vigil/internal/lab/fault"
)

// measureIdle runs a round that measures the memory of an idle connection.
func measureIdle(ctx context.Context, t *target, timing timing) (sample, error) {
	s := noSample()
	n, err := idleConnLimit(timing)
	if err != nil {
		return s, err
	}
	before, err := t.meter.settled(ctx)
	if err != nil {
		return s, err
	}
	c, err := dialIdleConns(ctx, t, n)
	defer c.closeAll()
	if err != nil {
		return s, err
	}
	after, err := t.meter.settled(c.ctx)
	if err != nil {
		return s, err
	}
	s.size, s.each = float64(n), (after-before)/float64(n)
	s.peak = t.meter.peak()
	return s, c.err()
}

// firstPing is the age of a connection at which every broker has sent the first PING. Counting begins then, so that the
// first PING is not counted.
const firstPing = 3 * time.Second

// measureClientPings runs a round in which every idle connection sends a PING once a second.
func measureClientPings(ctx context.Context, t *target, timing timing) (sample, error) {
	return measurePings(ctx, t, timing, (*idleConns).ping, func(c *idleConns) *atomic.Int64 { return &c.pongs })
}

// brokerPingInterval is the ping interval of the broker in the scenario "broker-pings".
const brokerPingInterval = time.Second

// measureBrokerPings runs a round in which the broker sends every idle connection a PING once a second. The target must
// have been started with brokerPingInterval.
func measureBrokerPings(ctx context.Context, t *target, timing timing) (sample, error) {
	wait := func(c *idleConns, d time.Duration) error { return fault.Wait(c.ctx, d) }
	return measurePings(ctx, t, timing, wait, func(c *idleConns) *atomic.Int64 { return &c.pings })
}

// minPingShare is the minimum share of the expected PINGs for a valid round. On a busy machine some PINGs are late. That
// hardly matters, because the CPU time is measured per PING.
const minPingShare = 0.5

// measurePings opens idle connections, and measures the CPU time per PING. It calls wait for the time before the
// measurement, and again for the measurement. If the clients must send the PINGs, wait sends them. counter returns the
// counter of the PINGs, or of the PONGs that answer them.
func measurePings(ctx context.Context, t *target, timing timing, wait func(*idleConns, time.Duration) error, counter func(*idleConns) *atomic.Int64) (sample, error) {
	s := noSample()
	n, err := idleConnLimit(timing)
	if err != nil {
		return s, err
	}
	c, err := dialIdleConns(ctx, t, n)
	defer c.closeAll()
	if err != nil {
		return s, err
	}
	if err := wait(c, firstPing); err != nil {
		return s, err
	}
	watch := startWatch(t.meter, counter(c).Load)
	if err := wait(c, timing.pings); err != nil {
		return s, err
	}
	watch.stop(&s)
	s.size = float64(n)
	if s.perSecond < minPingShare*float64(n) {
		return s, fmt.Errorf("%.0f pings a second for %d connections, want at least half of that", s.perSecond, n)
	}
	return s, c.err()
}
