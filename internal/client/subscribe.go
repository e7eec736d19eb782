package client

import (
	"context"
	"errors"
	"fmt"

	"vigil/connection"
)

// subscribe makes all subscriptions that a connection does not have yet. If the PONG after them does not arrive, it
// closes the connection and returns false.
func (cl *Client) subscribe(ctx context.Context, c *conn) bool {
	if cl.confirmInTime(ctx, c, func(dst []byte) []byte { return cl.appendRestoreOps(c, dst) }) {
		return true
	}
	if errors.Is(c.loss.Err, errOverdue) {
		c.loss.Err = errors.New("logged in, but no PONG after the subscriptions")
	}
	return false
}

// appendRestoreOps appends the operations that make the subscriptions that c does not have. From now on, c also gets the
// SUB or UNSUB of each later change. mu is held.
func (cl *Client) appendRestoreOps(c *conn, dst []byte) []byte {
	var subs []*subscription
	for _, s := range cl.subs.bySID {
		if !s.second.isSubscribed() {
			s.countsDiffer = false
			subs = append(subs, s)
		}
	}
	cl.endSecond()
	cl.next = c
	return cl.appendSubs(c, dst, subs)
}

// appendSubs appends the operations that make subscriptions on c. mu is held.
func (cl *Client) appendSubs(c *conn, dst []byte, subs []*subscription) []byte {
	c.noSubs.Store(false)
	dst, pings := appendSubs(dst, subs, cl.lineLimits[c.info.ServerID])
	c.control.waiters = append(c.control.waiters, make([]chan<- error, pings)...) // nil: no goroutine waits for these PONGs
	return dst
}

// confirmInTime is like confirm, with the timeout of an attempt to connect. If the PONG does not arrive in time, it
// closes the connection and returns false.
func (cl *Client) confirmInTime(ctx context.Context, c *conn, encode func(dst []byte) []byte) bool {
	if timeout := cl.cfg.AttemptTimeout; timeout > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, timeout, errOverdue)
		defer cancel()
	}
	stop := c.expectProgress(ctx, DefaultAttemptTimeout)
	err := c.confirm(encode)
	stop()
	if err == nil && !c.isClosed() {
		return true
	}
	c.fail(err)
	c.wg.Wait()
	cl.forgetNext(c)
	return false
}

// forgetNext clears Client.next if c has ended before it came into use.
func (cl *Client) forgetNext(c *conn) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.next == c {
		cl.next = nil
	}
	cl.takeBackReplies(c)
}

// dismiss closes a connection that is not needed. c may be nil.
func (c *conn) dismiss() {
	if c == nil {
		return
	}
	c.close(&connection.Loss{Cause: connection.CauseUser, Err: errDismissed})
	c.wg.Wait()
}

var errDismissed = fmt.Errorf("not needed: %w", connection.ErrClosed)
