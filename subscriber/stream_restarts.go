package subscriber

//vigil:pure

import (
	"errors"
	"time"
)

// A reader is reported after fruitlessStarts starts and fruitlessTime without progress. That time is
// longer than an election, and than the delay of each error that names a cause.
const (
	fruitlessStarts = 3
	fruitlessTime   = 20 * time.Second
)

var errFruitlessStarts = errors.New("the consumer was started again and again, but brings no new " +
	"message; check the server's log, and the imports and proxies between this program and the stream")

// restartWatch finds a reader that starts its consumer again and again, whatever the cause.
type restartWatch struct {
	starts int       // since the last progress
	since  time.Time // of the first of them
	err    error     // the report, until the next progress
}

// countStart reports whether the report is due.
func (w *restartWatch) countStart(now time.Time) (isDue bool) {
	if w.starts == 0 {
		w.since = now
	}
	w.starts++
	return w.err == nil && w.starts >= fruitlessStarts && now.Sub(w.since) >= fruitlessTime
}

// markProgress is called for a new message, and if the consumer has none or is not asked for any.
func (w *restartWatch) markProgress() { w.starts, w.err = 0, nil }

// pause begins the count again, because another event has reported that the reader gets nothing.
func (w *restartWatch) pause() { w.starts = 0 }
