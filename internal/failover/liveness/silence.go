package liveness

import (
	"sync"
	"time"
)

// SilenceTimer calls a function when a main line has been silent for unusually long. The readers move the timer, so no
// goroutine wakes up while messages flow.
type SilenceTimer struct {
	timer *time.Timer

	mu    sync.Mutex
	doubt Doubt // only Flow and AheadSince; guarded by mu
}

// NewSilenceTimer returns a timer that does not run yet.
func NewSilenceTimer(onSilence func()) *SilenceTimer {
	t := &SilenceTimer{timer: time.AfterFunc(time.Hour, onSilence)}
	t.Stop()
	return t
}

// AddMessages is called after a read that has brought messages on the main line.
func (t *SilenceTimer) AddMessages(now time.Time) { t.record((*Doubt).AddMessages, now) }

// AddAhead is called after a read that has brought messages only on the second line.
func (t *SilenceTimer) AddAhead(now time.Time) { t.record((*Doubt).AddAhead, now) }

func (t *SilenceTimer) record(add func(*Doubt, time.Time) (time.Duration, bool), now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	silence, isDue := add(&t.doubt, now)
	if isDue {
		t.timer.Reset(silence)
	}
}

// WakeAt sets the timer. Later messages move it.
func (t *SilenceTimer) WakeAt(at time.Time) { t.timer.Reset(time.Until(at)) }

// Stop stops the timer until the next call of another method.
func (t *SilenceTimer) Stop() { t.timer.Stop() }

// Doubt returns the facts about the line, from those of the readers and those of its PINGs.
func (t *SilenceTimer) Doubt(heard, asked time.Time, answers Answers) Doubt {
	t.mu.Lock()
	defer t.mu.Unlock()
	d := t.doubt
	d.Heard, d.Asked, d.MinRTT = heard, asked, answers.MinRTT
	return d
}
