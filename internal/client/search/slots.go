package search

import (
	"context"
	"math/rand/v2"
	"sync/atomic"
	"time"
)

// doubtLogins limits the searches for a second line that run in this process because of a doubt. A paused server puts all
// its clients in doubt at once. Thousands of TLS handshakes would then delay the readers, and so cause further doubts.
// Searches after a loss, and those for Always, do not count here.
var doubtLogins loginSlots

const (
	maxDoubtLogins = 32
	// slotRetry is the mean time between two attempts to get a slot. A channel would need none, but tests in different
	// bubbles of package synctest cannot share one.
	slotRetry = 100 * time.Millisecond
)

type loginSlots struct{ used atomic.Int32 }

// acquire waits for a free slot. It returns false if ctx ends first.
func (l *loginSlots) acquire(ctx context.Context) bool {
	for l.used.Add(1) > maxDoubtLogins {
		l.release()
		select {
		case <-time.After(rand.N(2 * slotRetry)):
		case <-ctx.Done():
			return false
		}
	}
	return true
}

func (l *loginSlots) release() { l.used.Add(-1) }
