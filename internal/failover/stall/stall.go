// Package stall finds the subscriptions whose program hangs: it has unfinished messages, and takes no other.
// It compares the counts of one report with those of the next, so it costs nothing for a message.
package stall

import (
	"iter"
	"sync"
	"time"

	"vigil/internal/base/moment"
)

// Tracker follows the subscriptions of a client. S identifies one. The zero value is ready for concurrent use.
type Tracker[S comparable] struct {
	mu sync.Mutex

	// Guarded by mu.
	seen   map[S]progress
	latest time.Time
}

type progress struct {
	taken int64
	since time.Time // of the first call that had this count
}

// Since returns since when a subscription has made no progress, or the zero time. backlogs has the subscriptions with
// unfinished messages, each with the number of messages that the program has taken from it.
func (t *Tracker[S]) Since(now time.Time, backlogs iter.Seq2[S, int64]) (since time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	seen := make(map[S]progress)
	for sub, taken := range backlogs {
		if before, ok := t.seen[sub]; ok && before.taken == taken {
			seen[sub], since = before, moment.First(since, before.since)
		} else {
			seen[sub] = progress{taken, now}
		}
	}
	t.seen = seen
	t.latest = since
	return since
}

// Latest returns the result of the last call of Since. It is for a report that cannot read the subscriptions.
func (t *Tracker[S]) Latest() time.Time {
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.latest
}
