package report

//vigil:pure

import "time"

// Quantile returns the shortest of the sorted times that is at least as long as this share of them: the nearest rank.
// sorted must not be empty.
func Quantile(sorted []time.Duration, share float64) time.Duration {
	rank := int(share*float64(len(sorted)) + 0.999999) // rounds up, except for an error of the multiplication
	return sorted[min(max(rank, 1), len(sorted))-1]
}
