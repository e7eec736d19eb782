package liveness

import (
	"sync"
	"sync/atomic"
	"time"
)

// checkTimer wakes a Watcher for its next check. Waking the process is most of the cost of an idle connection. So the
// reader postpones the check that would only find that the PONG has arrived.
type checkTimer struct {
	// Fixed after construction. At most one of the timers runs. There are two, because Go still wakes a thread at the old
	// time of a timer that was reset to a later one.
	planned, postponed *time.Timer
	nextPing           func(heard time.Time) time.Time // when a silence that begins at heard needs its first check

	mu          sync.Mutex  // keeps a late reader from stopping the timer of a later check
	mayPostpone atomic.Bool // changed with mu
}

// newCheckTimer returns a timer whose first check is due now.
func newCheckTimer(nextPing func(heard time.Time) time.Time) *checkTimer {
	t := &checkTimer{planned: time.NewTimer(0), postponed: time.NewTimer(time.Hour), nextPing: nextPing}
	t.postponed.Stop()
	return t
}

// set plans the next check. If mayPostpone is set, the check is needed only if no data arrives before it.
func (t *checkTimer) set(at time.Time, mayPostpone bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.mayPostpone.Store(mayPostpone)
	t.postponed.Stop()
	t.planned.Reset(time.Until(at))
}

// handleData is called by the reader for data that has arrived at the time heard.
func (t *checkTimer) handleData(heard time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.mayPostpone.Load() {
		return
	}
	t.mayPostpone.Store(false)
	t.planned.Stop()
	t.postponed.Reset(time.Until(t.nextPing(heard)))
}
