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

// sideChecks runs the API requests of a readLoop, one at a time. Their answers may arrive after
// seconds of messages, and the loop must send its pull requests and in-progress messages meanwhile.
type sideChecks struct {
	ended  chan struct{} // nil before the first run
	cancel context.CancelFunc
}

// start calls checks in a goroutine, unless the last call is still in progress.
func (s *sideChecks) start(parent context.Context, checks func(context.Context)) {
	if s.ended != nil && !isClosed(s.ended) {
		return
	}
	ctx, cancel := context.WithCancel(parent)
	ended := make(chan struct{})
	s.ended = ended
	s.cancel = cancel
	// Owned by the readLoop. Ends at the latest with stop, which waits for it.
	go func() {
		defer close(ended)
		defer cancel()
		checks(ctx)
	}()
}

func (s *sideChecks) stop() {
	if s.ended != nil {
		s.cancel()
		<-s.ended
	}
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
