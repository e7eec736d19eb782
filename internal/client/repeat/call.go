package repeat

import (
	"context"
	"errors"
	"fmt"
	"time"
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
	ctx, cancel := context.WithCancel(ctx)
	deadline, _ := ctx.Deadline()
	c := call[T]{ctx: ctx, shared: r, conn: conn, plan: newPlan(time.Now(), deadline, wait), outcomes: make(chan outcome[T])}
	over := make(chan struct{})
	defer func() {
		close(over)
		cancel()
		r.refill(c.plan.own)
	}()
	for {
		c.running++
		// Owned by this call. Ends when f returns. Do does not wait for it, because f may ignore its context.
		go attempt(ctx, f, c.outcomes, over)
		// The connection may be lost during the wait for the budget.
		if !(c.sleep(c.plan.interval()) && c.awaitConn() && c.awaitBudget() && c.awaitConn()) {
			return c.result.value, c.result.err
		}
		c.plan.repeats++
		r.repeats.Add(1)
	}
}

// call is the state of one Do. Its methods that wait return false if the call has ended meanwhile.
type call[T any] struct {
	ctx      context.Context
	shared   *Repeater
	conn     Conn
	outcomes chan outcome[T]

	plan     plan
	running  int   // attempts
	lastErr  error // the latest temporary error
	idleErr  error // if set, the call ends with it as soon as no attempt runs
	hasEnded bool
	result   outcome[T]
}

// errNoBudget ends a call that might otherwise wait without limit.
var errNoBudget = errors.New("the connection's budget for repeats is used up")

func (c *call[T]) sleep(d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	c.await(timer.C, nil)
	return !c.hasEnded
}

// awaitConn waits until the connection can carry a repeat.
func (c *call[T]) awaitConn() bool {
	for !c.hasEnded {
		switch c.conn.State() {
		case Connected:
			return true
		case Closing:
			c.idleErr = c.conn.ErrClosed()
			c.await(nil, nil)
		case Lost:
			c.awaitReconnect()
			c.sleep(c.plan.resumeWait())
		}
	}
	return false
}

// awaitReconnect waits while the connection is lost. Thousands of calls may do so, and only one of them polls.
func (c *call[T]) awaitReconnect() {
	if !c.await(nil, c.shared.watcher) {
		return
	}
	defer func() { <-c.shared.watcher }()
	for !c.hasEnded && c.conn.State() == Lost {
		c.sleep(pollInterval)
	}
}

// awaitBudget takes one repeat from the pool, or from the call's own.
func (c *call[T]) awaitBudget() bool {
	if isFromPool := c.plan.usesPool() && c.awaitPool(); !isFromPool && !c.hasEnded {
		c.plan.own--
	}
	return !c.hasEnded
}

// awaitPool takes one repeat from the pool. It also returns false when the call may use its reserve.
func (c *call[T]) awaitPool() bool {
	select {
	case c.shared.spent <- struct{}{}:
		return true
	default:
	}
	if d, ok := c.plan.reserveIn(time.Now()); ok {
		return c.await(time.After(d), c.shared.spent)
	}
	if _, hasDeadline := c.ctx.Deadline(); !hasDeadline {
		c.idleErr = errNoBudget
		defer func() { c.idleErr = nil }()
	}
	return c.await(nil, c.shared.spent)
}

// await handles the outcomes of attempts until the call ends, timer fires, or a token was sent to slot. Both may be nil.
func (c *call[T]) await(timer <-chan time.Time, slot chan<- struct{}) (hasSent bool) {
	closed := c.conn.Done()
	for !c.hasEnded {
		if c.running == 0 && c.idleErr != nil {
			c.fail(c.idleErr)
			break
		}
		select {
		case <-timer:
			return false
		case slot <- struct{}{}:
			return true
		case o := <-c.outcomes:
			c.handle(o)
		case <-closed: // a running attempt may have its answer already
			c.idleErr, closed, timer, slot = c.conn.ErrClosed(), nil, nil, nil
		case <-c.ctx.Done():
			c.fail(c.ctx.Err())
		}
	}
	return false
}

func (c *call[T]) handle(o outcome[T]) {
	o.raise()
	c.running--
	switch ended := c.ctx.Err(); {
	case ended != nil && errors.Is(o.err, ended):
		c.fail(ended)
	case errors.Is(o.err, context.DeadlineExceeded), o.err != nil && c.conn.IsTemporary(o.err):
		c.lastErr = o.err
	default:
		c.hasEnded, c.result = true, o
	}
}

// fail ends a call without a result.
func (c *call[T]) fail(why error) {
	if c.lastErr != nil && !errors.Is(why, c.lastErr) {
		why = fmt.Errorf("%w; an attempt has failed with: %w", why, c.lastErr)
	}
	c.hasEnded, c.result.err = true, why
}
