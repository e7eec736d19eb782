package repeat

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"runtime/debug"
	"time"

	"vigil/internal/base/moment"
)

// pollInterval is how often one of the waiting calls checks a lost connection.
const pollInterval = 20 * time.Millisecond

// Do calls f, repeats it by the rules of this package, and returns the first result. If wait is not positive, it only
// calls f.
func Do[T any](ctx context.Context, r *Repeater, conn Conn, wait time.Duration, f func(context.Context) (T, error)) (T, error) {
	if wait <= 0 || ctx.Err() != nil {
		return f(ctx)
	}
	r.once.Do(r.init)
	r.addCall()
	ctx, cancel := context.WithCancel(ctx)
	deadline, _ := ctx.Deadline()
	c := call[T]{ctx: ctx, shared: r, conn: conn, plan: newPlan(time.Now(), deadline, wait), outcomes: make(chan outcome[T])}
	over := make(chan struct{})
	defer func() {
		close(over)
		cancel()
	}()
	for {
		c.plan.start(time.Now())
		// Owned by this call. Ends when f returns. Do does not wait for it, because f may ignore its context.
		go attempt(ctx, f, c.outcomes, over)
		c.awaitRepeat()
		if c.hasEnded {
			return c.result.value, c.result.err
		}
		r.repeats.Add(1)
	}
}

// outcome is the end of one attempt.
type outcome[T any] struct {
	value       T
	err         error // the panic, if the function has not returned; nil after runtime.Goexit
	hasReturned bool
	started     time.Time
}

// attempt calls f and sends its outcome, unless over is closed first.
func attempt[T any](ctx context.Context, f func(context.Context) (T, error), outcomes chan<- outcome[T], over <-chan struct{}) {
	var o outcome[T]
	defer func() {
		if p := recover(); p != nil {
			cause, isError := p.(error)
			if !isError {
				cause = fmt.Errorf("%v", p)
			}
			o.err = fmt.Errorf("%w\n\n%s", cause, debug.Stack())
		}
		select {
		case outcomes <- o:
		case <-over:
			o.raise() // there is no caller any more, and a panic must not be hidden
		}
	}()
	o.started = time.Now()
	o.value, o.err = f(ctx)
	o.hasReturned = true
}

// raise continues a panic or a runtime.Goexit of the attempt in this goroutine.
func (o outcome[T]) raise() {
	if o.hasReturned {
		return
	}
	if o.err != nil {
		panic(o.err)
	}
	runtime.Goexit()
}

// call is the state of one Do. Its methods that wait also return when the call ends.
type call[T any] struct {
	ctx      context.Context
	shared   *Repeater
	conn     Conn
	outcomes chan outcome[T]

	plan     plan
	lastErr  error // the latest temporary error
	hasEnded bool
	result   outcome[T]
}

// awaitRepeat waits until the next attempt may start.
func (c *call[T]) awaitRepeat() {
	hasToken := false // of the pool
	for !c.hasEnded {
		now := time.Now()
		hold := c.shared.holdUntil(c.plan.latest, c.plan.wait)
		hold = moment.Min(hold, now.Add(c.plan.wait)) // ask again by then: a quick answer can end the hold
		poolAt := c.plan.poolAt(hold)
		ownAt, own := c.plan.ownRepeat(hold)
		isOwnDue := !ownAt.IsZero() && !now.Before(ownAt)
		switch {
		case !isOwnDue && now.Before(poolAt):
			hasToken = false // the calls that are held back must not save up a burst
			if !ownAt.IsZero() {
				poolAt = moment.Min(poolAt, ownAt)
			}
			c.await(timerAt(poolAt), nil)
		case c.conn.State() == Closing:
			c.awaitRunning()
		case c.conn.State() == Lost:
			c.awaitReconnect()
			c.sleep(c.plan.resumeWait())
		case hasToken:
			return
		case isOwnDue && own == fromReserve && c.shared.isSilent():
			c.plan.spend(own) // a copy of every call would double the load, and the service might never catch up
		case isOwnDue:
			c.plan.spend(own)
			return
		default:
			hasToken = c.awaitPool(ownAt)
		}
	}
}

func (c *call[T]) sleep(d time.Duration) {
	for end := time.Now().Add(d); !c.hasEnded && time.Now().Before(end); {
		c.await(timerAt(end), nil)
	}
}

// awaitReconnect waits while the connection is lost. Thousands of calls may do so, and only one of them polls.
func (c *call[T]) awaitReconnect() {
	isWatcher := false
	for !c.hasEnded && !isWatcher {
		isWatcher = c.await(nil, c.shared.watcher)
	}
	if !isWatcher {
		return
	}
	defer func() { <-c.shared.watcher }()
	for !c.hasEnded && c.conn.State() == Lost {
		c.shared.addLost()
		c.sleep(pollInterval)
	}
}

// awaitPool takes one repeat from the pool. It returns false at limit, or if an attempt has ended.
func (c *call[T]) awaitPool(limit time.Time) bool {
	c.shared.addWaiting(1)
	defer c.shared.addWaiting(-1)
	return c.await(timerAt(limit), c.shared.spent)
}

// await waits until an attempt ends, timer fires, or a token was sent to slot. Both may be nil.
func (c *call[T]) await(timer <-chan time.Time, slot chan<- struct{}) (hasSent bool) {
	select {
	case <-timer:
	case slot <- struct{}{}:
		return true
	case o := <-c.outcomes:
		c.handle(o)
	case <-c.conn.Done():
		c.awaitRunning()
	case <-c.ctx.Done():
		c.fail(c.ctx.Err())
	}
	return false
}

// awaitRunning ends the call of a connection that closes. A running attempt may still get its answer.
func (c *call[T]) awaitRunning() {
	for !c.hasEnded {
		if c.plan.running == 0 {
			c.fail(c.conn.ErrClosed())
			return
		}
		select {
		case o := <-c.outcomes:
			c.handle(o)
		case <-c.ctx.Done():
			c.fail(c.ctx.Err())
		}
	}
}

func (c *call[T]) handle(o outcome[T]) {
	o.raise()
	if ended := c.ctx.Err(); ended != nil && errors.Is(o.err, ended) {
		c.fail(ended)
		return
	}
	c.plan.end(time.Now())
	switch {
	case errors.Is(o.err, context.DeadlineExceeded), o.err != nil && c.conn.IsTemporary(o.err):
		c.lastErr = o.err
		if c.plan.isRefused {
			c.shared.addRefusal()
		}
	default:
		c.hasEnded = true
		c.result = o
		c.shared.addAnswer(o.started, c.plan.wait)
	}
}

// fail ends a call without a result.
func (c *call[T]) fail(why error) {
	if c.plan.running > 0 && errors.Is(why, context.DeadlineExceeded) {
		c.shared.addTimeout(c.plan)
	}
	if c.lastErr != nil && !errors.Is(why, c.lastErr) {
		why = fmt.Errorf("%w; an attempt has failed with: %w", why, c.lastErr)
	}
	c.hasEnded, c.result.err = true, why
}

// timerAt returns a channel that receives at t, or never if t is zero.
func timerAt(t time.Time) <-chan time.Time {
	if t.IsZero() {
		return nil
	}
	return time.After(time.Until(t))
}
