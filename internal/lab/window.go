package lab

import "time"

// Promise is the time within which Vigil's subscriber detects a dead broker by default, counted from the
// last received byte.
const Promise = 2 * time.Second

// EventSlack is how late an event of a client may be recorded on a busy machine.
const EventSlack = 500 * time.Millisecond

// window is a deaf window: a time in which the client may have missed messages.
type window struct{ from, to time.Time }

// maxTail is how long a window may last after the client has resumed. In a cluster, the other servers may need this time
// for new routes and to learn the subscriptions.
const maxTail = 2250 * time.Millisecond

// withoutTail returns the part of w in which no message should arrive. A tail above maxTail has no reason, and stays.
func (w window) withoutTail(resumed time.Time) window {
	if tail := w.to.Sub(resumed); 0 < tail && tail <= maxTail {
		w.to = resumed
	}
	return w
}

// covered reports whether a time is in one of the windows. Each window is extended at its beginning by slack, or shortened
// if slack is negative.
func covered(windows []window, at time.Time, slack time.Duration) bool {
	for _, w := range windows {
		if at.After(w.from.Add(-slack)) && at.Before(w.to) {
			return true
		}
	}
	return false
}
