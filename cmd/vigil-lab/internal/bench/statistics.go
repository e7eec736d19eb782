package bench

//vigil:pure

import (
	"math"
	"slices"
	"time"

	"vigil/cmd/vigil-lab/internal/report"
)

// unknown marks a value that was not measured.
var unknown = math.NaN()

// Summary has the median, minimum and maximum of several rounds.
type Summary struct {
	Median, Min, Max float64
}

// summarize returns the Summary of the values that are known, or nil if none is.
func summarize(values []float64) *Summary {
	known := slices.DeleteFunc(slices.Clone(values), math.IsNaN)
	if len(known) == 0 {
		return nil
	}
	slices.Sort(known)
	return &Summary{Median: median(known), Min: known[0], Max: known[len(known)-1]}
}

// median returns the median of sorted values.
func median(sorted []float64) float64 {
	half := len(sorted) / 2
	if len(sorted)%2 == 1 {
		return sorted[half]
	}
	return (sorted[half-1] + sorted[half]) / 2
}

// noise returns the difference between maximum and minimum, as a share of the median.
func (s *Summary) noise() float64 {
	if s == nil || s.Median == 0 {
		return 0
	}
	return (s.Max - s.Min) / s.Median
}

// percentile returns a percentile of sorted times by the nearest-rank method, in microseconds.
func percentile(sorted []time.Duration, share float64) float64 {
	if len(sorted) == 0 {
		return unknown
	}
	return micros(report.Quantile(sorted, share))
}

func micros(d time.Duration) float64 { return float64(d) / float64(time.Microsecond) }
