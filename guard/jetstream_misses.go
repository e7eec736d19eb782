package guard

//vigil:pure

import (
	"cmp"
	"time"
)

// missedHeartbeats decides when missed heartbeats of a consumer are a reason to close the connection.
//
// nats.go reports a miss once in each period, which is twice the consumer's heartbeat. It does not report that the
// consumer works again. So only a gap between two misses can show that.
type missedHeartbeats struct {
	run       missRun
	notBefore time.Time     // do not close another connection before this time
	pause     time.Duration // from the last closed connection to notBefore
}

// missRun has the heartbeats that were missed in a row.
type missRun struct {
	count    int
	last     time.Time
	shortest time.Duration // of the gaps between them: the estimate for an unknown period
}

const (
	// minConsumerSilence is longer than an election, and shorter than two of nats.go's shortest default period, 10 s.
	minConsumerSilence = 18 * time.Second
	// minMissGap is below the shortest period of a pull consumer. Closer reports, as from concurrent calls of Fetch, count once.
	minMissGap = 900 * time.Millisecond
	// maxMissGap is the longest gap within a run. A consumer's heartbeat is 30 s at most.
	maxMissGap = 65 * time.Second
	// shortPeriod separates the heartbeats that programs have shortened from the defaults.
	shortPeriod = 5 * time.Second
	// maxShortGap replaces maxMissGap after a short gap. It is above Fetch's default period: concurrent calls also cause short gaps.
	maxShortGap = 12 * time.Second
	// minPause and maxPause limit the time between two connections that are closed because of the same consumer.
	minPause, maxPause = time.Minute, time.Hour
)

// add records a missed heartbeat. period is 0 if it is unknown. add returns true if the connection must be closed now.
func (h *missedHeartbeats) add(now time.Time, period time.Duration) bool {
	h.run.add(now, period)
	silence := time.Duration(h.run.count) * cmp.Or(period, h.run.shortest)
	if h.run.count < 2 || silence < minConsumerSilence || now.Before(h.notBefore) {
		return false
	}
	if now.Sub(h.notBefore) > maxPause { // the consumer has worked for long: begin with short pauses again
		h.pause = 0
	}
	h.pause = min(max(2*h.pause, minPause), maxPause)
	h.run, h.notBefore = missRun{}, now.Add(h.pause)
	return true
}

func (r *missRun) add(now time.Time, period time.Duration) {
	switch gap := now.Sub(r.last); {
	case r.count == 0 || gap > r.maxGap(period):
		*r = missRun{count: 1, last: now}
	case gap >= minMissGap:
		*r = missRun{count: r.count + 1, last: now, shortest: min(gap, cmp.Or(r.shortest, gap))}
	}
}

// maxGap returns the longest time to the next miss of this run.
func (r *missRun) maxGap(period time.Duration) time.Duration {
	switch {
	case period > 0 && period < shortPeriod:
		return 3 * period
	case period == 0 && r.count > 1 && r.shortest < shortPeriod:
		return maxShortGap
	}
	return maxMissGap
}
