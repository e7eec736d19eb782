package load

//vigil:pure

import (
	"math"
	"math/bits"
	"time"
)

// Histogram counts times. Each power of two of microseconds is divided into eight steps: for example, the steps from 16
// to 32 µs are 2 µs wide. So a percentile is at most an eighth too large. The zero value is empty.
type Histogram struct {
	counts [histogramSteps]int64
	total  int64
}

const (
	// stepPrecision is the number of bits after the highest one that select the step.
	stepPrecision = 3
	// histogramSteps is enough for more than an hour, in microseconds.
	histogramSteps = 33 << stepPrecision
)

// Add counts a time.
func (h *Histogram) Add(d time.Duration) {
	h.counts[histogramStep(d)]++
	h.total++
}

// Total returns the number of times.
func (h *Histogram) Total() int64 { return h.total }

// Merge adds the counts of other.
func (h *Histogram) Merge(other *Histogram) {
	for i, n := range other.counts {
		h.counts[i] += n
	}
	h.total += other.total
}

// Percentile returns an upper limit for this share of the times, in microseconds. It is NaN if h is empty.
func (h *Histogram) Percentile(share float64) float64 {
	if h.total == 0 {
		return math.NaN()
	}
	left := share * float64(h.total)
	for i, n := range h.counts {
		left -= float64(n)
		if left <= 0 && n > 0 {
			return float64(stepEnd(i))
		}
	}
	return float64(stepEnd(histogramSteps - 1))
}

// histogramStep returns the index of the step for a time. Below 8 µs, the index is the number of microseconds. Above, it
// consists of the position of the highest bit and the three bits after that.
func histogramStep(d time.Duration) int {
	us := uint64(max(d, 0) / time.Microsecond)
	if us < 1<<stepPrecision {
		return int(us)
	}
	shift := bits.Len64(us) - 1 - stepPrecision
	return min(shift<<stepPrecision+int(us>>shift), histogramSteps-1)
}

// stepEnd returns the end of step i, in microseconds: the beginning of the next step.
func stepEnd(i int) uint64 {
	if i < 1<<stepPrecision {
		return uint64(i) + 1
	}
	shift := i>>stepPrecision - 1
	return (uint64(i) - uint64(shift<<stepPrecision) + 1) << shift
}
