package detectorsim

//vigil:pure

import (
	"math/rand/v2"
	"time"
)

// episodes generates random periods of pauses, congestion or packet loss. The time between two episodes
// has an exponential distribution. Only the current or next episode is stored, so call advanceTo with
// increasing times. For a time before the stored episode, it returns false.
type episodes struct {
	rng     *rand.Rand
	between time.Duration // mean time from the end of one episode to the start of the next; 0 means no episodes
	length  distribution  // of the length of an episode

	start, end time.Duration // of the current or next episode
}

func newEpisodes(r *rand.Rand, between time.Duration, length distribution) episodes {
	e := episodes{rng: r, between: between, length: length, start: never, end: never}
	if between > 0 {
		e.end = 0
		e.generateNext()
	}
	return e
}

// generateNext generates the next episode.
func (e *episodes) generateNext() {
	e.start = e.end + time.Duration(e.rng.ExpFloat64()*float64(e.between))
	e.end = e.start + e.length(e.rng)
}

// advanceTo generates episodes until one ends after now. It returns the end of that episode, and whether it
// has begun.
func (e *episodes) advanceTo(now time.Duration) (end time.Duration, inEpisode bool) {
	for now >= e.end {
		e.generateNext()
	}
	return e.end, now >= e.start
}
