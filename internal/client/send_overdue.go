package client

import (
	"context"
	"errors"
	"sync"
	"time"

	"vigil/connection"
	"vigil/internal/wait"
)

// ErrOverdue is the cause of a context from WithAnswerTimeout whose answer has not come.
var ErrOverdue = errors.New("no answer from the server")

// ErrReplaced is the cause of a context from WithAnswerTimeout if the client has another connection than at the start.
var ErrReplaced = errors.New("the connection was replaced before the answer came")

// WithAnswerTimeout returns a context for a request that was just queued, or that is queued next. The context ends with
// the cause ErrOverdue if the server has had the request for timeout/2, and no answer is on its way. On a fast link, that
// is after timeout. It ends with another cause if the connection is replaced. Call cancel when the answer has come.
//
// The time in which the request or its answer crosses the link does not count, and neither does the time for which a slow
// program delays the reader. Two PINGs show that. The first one follows the request. The PONG of the second one follows
// all that the server has sent meanwhile. The heartbeat detects a server that does not answer these PINGs. A request that
// is answered within timeout/2 causes no PING, and needs no goroutine.
func (tx *sender) WithAnswerTimeout(parent context.Context, timeout time.Duration) (ctx context.Context, cancel func()) {
	ctx, end := context.WithCancelCause(parent)
	number := tx.counters.connections.Load()
	// The timer's goroutine ends with ctx. Nothing waits for it.
	timer := time.AfterFunc(timeout/2, func() { end(tx.awaitOverdue(ctx, timeout/2, number)) })
	return ctx, func() {
		timer.Stop()
		end(nil)
	}
}

// awaitOverdue returns ErrOverdue when all has arrived that the server has sent within d after it had the client's queued
// messages. It returns another error if ctx or the connection with this number ends first.
func (tx *sender) awaitOverdue(ctx context.Context, d time.Duration, number int64) error {
	if err := tx.barrierPastPause(ctx); err != nil {
		return err
	}
	if err := wait.For(ctx, d); err != nil {
		return err
	}
	if err := tx.barrierPastPause(ctx); err != nil {
		return err
	}
	if tx.counters.connections.Load() != number {
		return ErrReplaced
	}
	return ErrOverdue
}

// barrierPastPause is like Barrier, but continues if a stale connection works again. Its server still has the request.
func (tx *sender) barrierPastPause(ctx context.Context) error {
	number := tx.counters.connections.Load()
	var interrupted error
	for {
		err := tx.sharedBarrier.await(ctx, tx)
		if interrupted != nil && tx.counters.connections.Load() != number {
			return interrupted
		}
		if _, ok := errors.AsType[*connection.InterruptedError](err); !ok {
			return err
		}
		interrupted = err
	}
}

// sharedBarrier lets many goroutines wait for a PONG with one PING in flight. Thousands of requests may be late at once,
// and the watcher closes a connection with thousands of unanswered PINGs.
type sharedBarrier struct {
	mu        sync.Mutex
	next      *barrierCall // has not begun, so its PING will follow all that is queued now; nil if no goroutine waits for one
	isRunning bool
}

type barrierCall struct {
	done chan struct{}
	err  error // set before done is closed
}

// await is like Client.Barrier.
func (b *sharedBarrier) await(ctx context.Context, tx *sender) error {
	b.mu.Lock()
	if b.next == nil {
		b.next = &barrierCall{done: make(chan struct{})}
	}
	call := b.next
	if !b.isRunning {
		b.isRunning = true
		go b.run(tx) // Ends when no goroutine waits, at the latest with the client. Nothing waits for it.
	}
	b.mu.Unlock()
	select {
	case <-call.done:
		return call.err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (b *sharedBarrier) run(tx *sender) {
	for {
		b.mu.Lock()
		call := b.next
		b.next, b.isRunning = nil, call != nil
		b.mu.Unlock()
		if call == nil {
			return
		}
		call.err = tx.Barrier(tx.ctx)
		close(call.done)
	}
}
