package throttle

import (
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"
)

// Warnings limits the warnings that clients can cause. Without a limit, they could fill the disk. Each kind has its own
// limit, so a flood of one kind does not hide another. Its methods may be called concurrently.
type Warnings struct {
	log *slog.Logger // fixed after construction

	ending sync.Mutex // held by EndPeriod, so that a second call waits for the records of the first

	mu sync.Mutex

	// Guarded by mu.
	counts map[Kind]int // the warnings of this period, also those above the limit; nil between periods
	timer  *time.Timer  // ends the period
}

// Kind names a group of warnings in the log, such as "stale clients". There must be only a few.
type Kind string

// A period begins with the first warning. It allows MaxWarnings of each kind.
const (
	WarningPeriod = 10 * time.Second
	MaxWarnings   = 20
)

// NewWarnings returns a Warnings that reports to log how many warnings it has not allowed.
func NewWarnings(log *slog.Logger) *Warnings { return &Warnings{log: log} }

// Allow counts a warning, and reports whether the caller may log it.
func (w *Warnings) Allow(kind Kind) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.counts == nil {
		w.counts = make(map[Kind]int)
		w.timer = time.AfterFunc(WarningPeriod, w.EndPeriod)
	}
	w.counts[kind]++
	return w.counts[kind] <= MaxWarnings
}

// EndPeriod logs how many warnings of each kind were left out. Call it after the last Allow, to stop the timer.
func (w *Warnings) EndPeriod() {
	w.ending.Lock()
	defer w.ending.Unlock()
	counts := w.takeCounts()
	for _, kind := range slices.Sorted(maps.Keys(counts)) {
		if leftOut := counts[kind] - MaxWarnings; leftOut > 0 {
			w.log.Warn("too many warnings: some were left out", "about", string(kind), "left_out", leftOut)
		}
	}
}

func (w *Warnings) takeCounts() map[Kind]int {
	w.mu.Lock()
	defer w.mu.Unlock()
	counts := w.counts
	if counts != nil {
		w.counts = nil
		w.timer.Stop()
	}
	return counts
}
