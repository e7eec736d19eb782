package client

import (
	"sync"
	"sync/atomic"
	"time"

	"vigil/internal/client/liveness"
)

// silenceTimer wakes the supervisor when the main line has been silent for unusually long. The readers move the timer,
// so no goroutine wakes up while messages flow.
type silenceTimer struct {
	isOn  atomic.Bool // a subscription may need a second line
	timer *time.Timer

	mu         sync.Mutex
	flow       liveness.Flow
	aheadSince time.Time // when the second line began to hold messages while the main line was silent
}

func (t *silenceTimer) init() {
	t.timer = time.NewTimer(time.Hour)
	t.timer.Stop()
}

// recordRead is called after a read that has brought messages. isAhead is true if the second line holds some of them.
func (t *silenceTimer) recordRead(isSecond, isAhead bool) {
	if !t.isOn.Load() || isSecond && !isAhead {
		return
	}
	now := time.Now()
	t.mu.Lock()
	defer t.mu.Unlock()
	if isSecond {
		if !t.aheadSince.After(t.flow.Last) || now.Sub(t.aheadSince) >= liveness.DoubtWithSecond {
			t.aheadSince = now
			t.timer.Reset(liveness.AheadSilence)
		}
		return
	}
	t.flow.Add(now)
	if silence, ok := t.flow.Silence(now); ok {
		t.timer.Reset(silence)
	}
}

// doubt returns the facts that the readers have recorded. heard is when data last arrived on the main line.
func (t *silenceTimer) doubt(heard time.Time) liveness.Doubt {
	t.mu.Lock()
	defer t.mu.Unlock()
	return liveness.Doubt{Flow: t.flow, AheadSince: t.aheadSince, Heard: heard}
}
