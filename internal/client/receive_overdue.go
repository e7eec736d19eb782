package client

import (
	"context"
	"errors"
	"time"

	"vigil/connection"
	"vigil/internal/wait"
)

// ErrOverdue is the cause of a context from WithAnswerTimeout whose answer has not come.
var ErrOverdue = errors.New("no answer from the server")

// WithAnswerTimeout returns a context for a request that was just queued, or that is queued next. The context ends with
// the cause ErrOverdue if the server has had the request for timeout/2, and no answer is on its way. On a fast link, that
// is after timeout. It ends with another cause if the connection is replaced. Call cancel when the answer has come.
//
// The time in which the request or its answer crosses the link does not count, and neither does the time for which a slow
// program delays the reader. Two PINGs show that. The first one follows the request. The PONG of the second one follows
// all that the server has sent meanwhile. The heartbeat detects a server that does not answer these PINGs. A request that
// is answered within timeout/2 causes no PING, and needs no goroutine.
func (cl *Client) WithAnswerTimeout(parent context.Context, timeout time.Duration) (ctx context.Context, cancel func()) {
	ctx, end := context.WithCancelCause(parent)
	// The timer's goroutine ends with ctx. Nothing waits for it.
	timer := time.AfterFunc(timeout/2, func() { end(cl.awaitOverdue(ctx, timeout/2)) })
	return ctx, func() {
		timer.Stop()
		end(nil)
	}
}

// awaitOverdue returns ErrOverdue when all has arrived that the server has sent within d after it had the client's queued
// messages. It returns another error if ctx or the connection ends first.
func (cl *Client) awaitOverdue(ctx context.Context, d time.Duration) error {
	if err := cl.barrierPastPause(ctx); err != nil {
		return err
	}
	if err := wait.For(ctx, d); err != nil {
		return err
	}
	if err := cl.barrierPastPause(ctx); err != nil {
		return err
	}
	return ErrOverdue
}

// barrierPastPause is like Barrier, but continues if a stale connection works again. Its server still has the request.
func (cl *Client) barrierPastPause(ctx context.Context) error {
	number := cl.counters.connections.Load()
	var interrupted error
	for {
		err := cl.Barrier(ctx)
		if interrupted != nil && cl.counters.connections.Load() != number {
			return interrupted
		}
		if _, ok := errors.AsType[*connection.InterruptedError](err); !ok {
			return err
		}
		interrupted = err
	}
}
