package bench

import (
	"context"
	"fmt"
	"time"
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

// minPingShare is the minimum share of the expected PINGs for a valid round. On a busy machine some PINGs are late. That
// hardly matters, because the CPU time is measured per PING.
const minPingShare = 0.5

// measureClientPings runs a round in which every idle connection sends a PING once a second.
func measureClientPings(ctx context.Context, t *target, timing timing) (sample, error) {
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
	if err := c.ping(firstPing); err != nil {
		return s, err
	}
	watch := startWatch(t.meter, c.pongs.Load)
	if err := c.ping(timing.pings); err != nil {
		return s, err
	}
	watch.stop(&s)
	s.size = float64(n)
	if s.perSecond < minPingShare*float64(n) {
		return s, fmt.Errorf("%.0f pings a second for %d connections, want at least half of that", s.perSecond, n)
	}
	return s, c.err()
}
