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
	awaited *int          // the number of requested messages; guarded by reader.mu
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
	return *w.awaited == 0 && !w.reader.health.hasEnded
}

// takeActive reports whether data from the consumer has arrived since the last call, or none is
// expected.
func (w *consumerWatch) takeActive() bool {
	r := w.reader
	isEnding := r.sub.queue.closed() // the inbox is unsubscribed
	r.mu.Lock()
	defer r.mu.Unlock()
	wasActive := r.health.takeActive()
	return wasActive || *w.awaited == 0 || isEnding
}
