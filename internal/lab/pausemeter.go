package lab

import (
	"slices"
	"sync"
	"time"
)

// PauseMeter measures the times in which its process gets no CPU time. It has a ticker, and late ticks show such a pause.
// Its methods may be called concurrently.
type PauseMeter struct {
	stop chan struct{}
	done sync.WaitGroup

	mu     sync.Mutex
	last   time.Time // guarded by mu: when the last tick was handled
	pauses []pause   // guarded by mu: the last maxPauses pauses
}

// pause is a time in which the process got no CPU time.
type pause struct {
	end    time.Time
	length time.Duration
}

const (
	// meterTick is the time between two ticks.
	meterTick = 20 * time.Millisecond
	// minPause is the shortest pause that counts.
	minPause = 50 * time.Millisecond
	// pauseWindow is how far pausedBefore looks back if the client has not reported how long the connection was silent.
	pauseWindow = 5 * time.Second
	// maxPauses is the number of pauses that are kept.
	maxPauses = 64
)

// NewPauseMeter starts a meter, which runs until Close.
func NewPauseMeter() *PauseMeter {
	m := &PauseMeter{stop: make(chan struct{}), last: time.Now()}
	// run ends when Close is called. Close waits for it.
	m.done.Go(m.run)
	return m
}

func (m *PauseMeter) run() {
	ticker := time.NewTicker(meterTick)
	defer ticker.Stop()
	for {
		select {
		case <-m.stop:
			return
		case <-ticker.C:
			m.checkNow()
		}
	}
}

// checkNow adds a pause if the last tick is too long ago.
func (m *PauseMeter) checkNow() {
	now := time.Now()
	m.mu.Lock()
	length := now.Sub(m.last) - meterTick
	m.last = now
	m.mu.Unlock()
	m.add(now, length)
}

// add adds a pause that ended now, if it is long enough.
func (m *PauseMeter) add(now time.Time, length time.Duration) {
	if length < minPause {
		return
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	m.pauses = append(m.pauses, pause{now, length})
	if len(m.pauses) > maxPauses {
		m.pauses = slices.Delete(m.pauses, 0, 1)
	}
}

// within returns the total length of the pauses that ended within the last d.
func (m *PauseMeter) within(d time.Duration) (length time.Duration) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for _, p := range m.pauses {
		if time.Since(p.end) <= d {
			length += p.length
		}
	}
	return length
}

// pausedBefore returns the total length of the pauses that may have delayed a client in detecting a lost connection.
// A nil meter returns 0.
func (m *PauseMeter) pausedBefore(loss Event) time.Duration {
	if m == nil {
		return 0
	}
	m.checkNow() // right after a pause, this goroutine may run before the meter's
	window := pauseWindow
	if loss.Silence > 0 { // only pauses during the silence can have delayed the detection
		window = time.Duration(loss.Silence) + EventSlack
	}
	return m.within(window)
}

// Close ends the meter.
func (m *PauseMeter) Close() { close(m.stop); m.done.Wait() }
