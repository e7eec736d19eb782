package heartbeat

//vigil:pure

import (
	"cmp"
	"math"
	"slices"
	"time"
)

// extremes keeps the longest of many durations, for the current period and the previous one. Two
// periods are long enough to remember rare events.
type extremes struct {
	current, previous period
}

// period has the longest of count durations, sorted from the longest to the shortest.
type period struct {
	longest [extremesKept]time.Duration
	count   int
}

const (
	// extremesKept is how many durations a period keeps. They are enough for a mean, and few enough
	// to be extreme. The mean does not include the longest one.
	extremesKept = 9

	// periodLength is how many durations a period has. With one duration every 2 s it lasts most of
	// a day.
	periodLength = 32_768
)

// add records a duration.
func (e *extremes) add(d time.Duration) {
	if e.current.count == periodLength {
		e.previous, e.current = e.current, period{}
	}
	e.current.count++
	l := e.current.longest[:]
	if last := len(l) - 1; d > l[last] {
		l[last] = d
		slices.SortFunc(l, longestFirst)
	}
}

func longestFirst(a, b time.Duration) int { return cmp.Compare(b, a) }

// fitTail fits an exponential distribution to the longest durations that exceed usual. The single
// longest duration is ignored. The results are:
//
//   - threshold: the duration at which the distribution begins, at least usual.
//   - probability: how likely a duration is to exceed threshold; 0 if fewer than two exceed usual.
//   - excess: by how much such a duration exceeds threshold, on average.
//
// probability and excess are one standard deviation higher than measured.
func (e *extremes) fitTail(usual time.Duration) (threshold time.Duration, probability float64, excess time.Duration) {
	all := slices.Concat(e.current.longest[:], e.previous.longest[:])
	slices.SortFunc(all, longestFirst)
	n := 0
	for n < extremesKept && all[n] > usual {
		n++
	}
	threshold = usual
	if n == extremesKept { // more may exceed usual than were kept: start at the shortest kept one
		n--
		threshold = all[n]
	}
	if n < 2 {
		return threshold, 0, 1
	}
	n-- // ignore all[0]
	var sum time.Duration
	for _, d := range all[1 : n+1] {
		sum += d - threshold
	}
	margin := 1 + 1/math.Sqrt(float64(n))
	probability = float64(n) * margin / float64(e.current.count+e.previous.count)
	return threshold, probability, max(1, time.Duration(margin*float64(sum/time.Duration(n))))
}
