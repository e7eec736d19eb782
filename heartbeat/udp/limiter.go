package udp

//vigil:pure

import (
	"hash/maphash"
	"net/netip"
	"time"
)

// limiter limits the rate of answers for each source address. A hash of the address selects a slot
// in a table of fixed size. If two addresses have the same slot, they share one rate. So a flood
// from many addresses needs no additional memory, but other sources may get fewer answers.
// Attackers cannot choose a slot, because the hash has a random seed.
type limiter struct {
	interval  time.Duration // mean time between two answers
	burstTime time.Duration // how far usedUntil may be ahead of the current time: the length of a burst at the mean rate
	seed      maphash.Seed
	usedUntil [limiterSlots]time.Duration // for each slot: the time up to which earlier answers have used its rate, as a duration since start
	start     time.Time
}

const limiterSlots = 4096

func newLimiter(rate, burst int, now time.Time) *limiter {
	interval := time.Second / time.Duration(rate)
	// Unused slots have the value 0, so their sources may start with a full burst.
	return &limiter{interval: interval, burstTime: interval * time.Duration(burst-1), seed: maphash.MakeSeed(), start: now}
}

// allow reports whether a source may get an answer at now, and counts that answer. It is the
// generic cell rate algorithm of ITU-T I.371.
func (l *limiter) allow(source netip.Addr, now time.Time) bool {
	slot := &l.usedUntil[maphash.Comparable(l.seed, source.Unmap().WithZone(""))%limiterSlots]
	elapsed := now.Sub(l.start)
	if *slot-elapsed > l.burstTime {
		return false
	}
	*slot = max(*slot, elapsed) + l.interval
	return true
}
