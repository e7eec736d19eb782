package jetstream

import (
	"log/slog"
	"sync/atomic"
	"time"

	"vigil/broker/internal/store/vfs"
)

// On Windows, the store waits while another program has one of its files open.
const (
	// shortFileWait is enough for a virus scanner. A longer wait is logged, and ends if the service stops.
	shortFileWait = time.Second
	// longFileWait is the time after which the health has a problem, and the time between two warnings.
	longFileWait = time.Minute
	// maxFileWaitAtStart limits a wait while the broker starts, because the caller cannot cancel the start.
	maxFileWaitAtStart = 5 * time.Minute
)

// fileWaits logs and limits the store's waits for files that are in use. Any goroutine may use it.
type fileWaits struct {
	// Fixed after construction.
	log     *slog.Logger
	started *atomic.Bool
	stop    <-chan struct{}

	long    atomic.Int32          // the number of current waits that have reached longFileWait
	failure atomic.Pointer[error] // set when a wait reaches its limit; no operation waits after that
}

// begin is a [vfs.Waiter].
func (f *fileWaits) begin() vfs.Wait {
	return &fileWait{all: f, since: time.Now(), nextWarning: shortFileWait}
}

// err returns the error of a wait that has reached its limit, or nil.
func (f *fileWaits) err() error {
	if p := f.failure.Load(); p != nil {
		return *p
	}
	return nil
}

func (f *fileWaits) isTooLong(waited time.Duration) bool {
	select {
	case <-f.stop:
		return waited >= shortFileWait
	default:
		return !f.started.Load() && waited >= maxFileWaitAtStart
	}
}

// fileWait implements [vfs.Wait].
type fileWait struct {
	all         *fileWaits
	since       time.Time
	nextWarning time.Duration // counted from since
	logged      error         // the error in the last warning, or nil
	isLong      bool
}

func (w *fileWait) Continue(err error) bool {
	waited := time.Since(w.since)
	if waited >= w.nextWarning {
		w.logged, w.nextWarning = err, waited+longFileWait
		w.all.log.Warn("waiting for a file of the store that another program has open. Exclude the store from virus scans and file backups", "waited", waited.Round(time.Second), "error", err)
	}
	if waited >= longFileWait && !w.isLong {
		w.isLong = true
		w.all.long.Add(1)
	}
	if w.all.isTooLong(waited) {
		w.all.failure.CompareAndSwap(nil, &err)
	}
	return w.all.err() == nil
}

func (w *fileWait) End(err error) {
	if w.isLong {
		w.all.long.Add(-1)
	}
	if w.logged != nil && err == nil {
		w.all.log.Info("a file of the store is available again", "waited", time.Since(w.since).Round(time.Second), "after", w.logged)
	}
}
