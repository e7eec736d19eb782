package subscriber

import (
	"context"
	"errors"
	"time"

	"vigil/internal/client"
)

// silenceTimeout ends a wait for data from a consumer. Data that is on its way does not count as
// silence: a large message on a slow link, or one that is queued after those of other
// subscriptions. The zero value is stopped.
type silenceTimeout struct {
	ctx    context.Context
	cancel func()
}

// start starts the timeout, unless it runs.
func (t *silenceTimeout) start(parent context.Context, c *client.Client, d time.Duration) {
	if t.ctx == nil {
		t.ctx, t.cancel = c.WithAnswerTimeout(parent, d)
	}
}

func (t *silenceTimeout) stop() {
	if t.ctx != nil {
		t.cancel()
		t.ctx = nil
	}
}

// done returns a channel that is closed when the timeout has ended. It is nil while the timeout is
// stopped.
func (t *silenceTimeout) done() <-chan struct{} {
	if t.ctx == nil {
		return nil
	}
	return t.ctx.Done()
}

// finish stops a timeout that has ended. It reports whether the time was over, and not the
// connection.
func (t *silenceTimeout) finish() (isOverdue bool) {
	defer t.stop()
	return errors.Is(context.Cause(t.ctx), client.ErrOverdue)
}

// isClosed reports whether ch is closed.
func isClosed(ch <-chan struct{}) bool {
	select {
	case <-ch:
		return true
	default:
		return false
	}
}

// consumerWatch detects a consumer that does not answer an open pull request. Call check at regular
// intervals, and isSilent when timeout is done.
type consumerWatch struct {
	reader  *streamReader
	limit   time.Duration // of a silence, from the check that sees it
	awaited func() int    // returns the number of requested messages; needs reader.mu
	timeout silenceTimeout
}

func (w *consumerWatch) check() {
	if w.isResting() { // no answer can show that the reader works again, and none is needed
		w.reader.markResting()
	}
	wasActive := w.takeActive()
	if wasActive {
		w.timeout.stop()
	} else {
		w.timeout.start(w.reader.ctx, w.reader.client, w.limit)
	}
}

func (w *consumerWatch) isSilent() bool {
	isOverdue := w.timeout.finish()
	if !isOverdue {
		return false
	}
	wasActive := w.takeActive()
	return !wasActive
}

// isResting reports whether the reader has a consumer, but no request: the program is busy.
func (w *consumerWatch) isResting() bool {
	w.reader.mu.Lock()
	defer w.reader.mu.Unlock()
	return w.awaited() == 0 && !w.reader.health.hasEnded
}

// takeActive reports whether data from the consumer has arrived since the last call, or none is
// expected.
func (w *consumerWatch) takeActive() bool {
	r := w.reader
	isEnding := r.sub.queue.closed() // the inbox is unsubscribed
	r.mu.Lock()
	defer r.mu.Unlock()
	wasActive := r.health.takeActive()
	return wasActive || w.awaited() == 0 || isEnding
}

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
