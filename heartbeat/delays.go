package heartbeat

//vigil:pure

import (
	"math"
	"math/bits"
	"time"
)

// delays is a histogram of the times that answers took. Its steps are logarithmic: from 64 µs up,
// each doubling has eight steps. When total reaches limit, all counts are halved. So old answers
// count less than new ones.
type delays struct {
	counts  [delaySteps]uint16
	total   uint16 // the sum of counts
	limit   uint16
	roundUp bool // halve rounds up and down alternately, so that a count of 1 disappears, but not always at once
}

const (
	delaySteps = 200                  // up to half an hour
	delayUnit  = 8 * time.Microsecond // width of the smallest steps
)

// stepOf returns the index of the step that contains d. In binary, the position of the highest bit
// of d gives the doubling, and the next three bits give the step in it.
func stepOf(d time.Duration) int {
	n := uint64(max(d, 8*delayUnit) / delayUnit)
	exponent := bits.Len64(n) - 1
	return min((exponent-3)<<3|int(n>>(exponent-3)&7), delaySteps-1)
}

// stepStart returns the smallest duration of a step.
func stepStart(step int) time.Duration {
	return time.Duration(8|step&7) << (step >> 3) * delayUnit
}

// add records an answer that took d.
func (h *delays) add(d time.Duration) {
	if h.total == h.limit {
		h.halve()
	}
	h.counts[stepOf(d)]++
	h.total++
}

// halve divides all counts by two.
func (h *delays) halve() {
	h.total = 0
	for i, n := range h.counts {
		if h.roundUp {
			n++
		}
		h.counts[i] = n / 2
		h.total += n / 2
	}
	h.roundUp = !h.roundUp
}

// lost is recorded as the round trip of a probe that was never answered.
const lost time.Duration = math.MaxInt64

// quantile returns a duration d such that the given share of the answers took d or less.
func (h *delays) quantile(share float64) time.Duration {
	target, sum := share*float64(h.total), 0.0
	for i, n := range h.counts {
		if sum += float64(n); sum >= target {
			return stepStart(i + 1)
		}
	}
	return stepStart(delaySteps)
}

// countsBeyond has, for each step, the number of answers in that step and all later ones.
type countsBeyond [delaySteps + 1]float64

// beyond computes countsBeyond for all steps.
func (h *delays) beyond() *countsBeyond {
	var b countsBeyond
	for i := delaySteps - 1; i >= 0; i-- {
		b[i] = b[i+1] + float64(h.counts[i])
	}
	return &b
}

// atLeast returns how many answers took d or longer. It also counts shorter ones in the same step.
func (b *countsBeyond) atLeast(d time.Duration) float64 { return b[stepOf(d)] }
