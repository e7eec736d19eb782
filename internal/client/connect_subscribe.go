package client

import (
	"context"
	"errors"
	"time"
)

// subscribe makes all subscriptions that a connection does not have yet. If the PONG after them does not arrive, it
// closes the connection and returns false.
func (cl *Client) subscribe(ctx context.Context, c *conn) bool {
	// On a second line with subscriptions, the PONG comes after all messages that a slow program has not taken yet.
	hasFixedTimeout := cl.cfg.AttemptTimeout > 0 && c.noSubs.Load()
	if hasFixedTimeout {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeoutCause(ctx, cl.cfg.AttemptTimeout, errOverdue)
		defer cancel()
	}
	stop := c.expectProgress(ctx, max(cl.cfg.AttemptTimeout, DefaultAttemptTimeout), hasFixedTimeout)
	err := c.confirm(func(dst []byte) []byte { return cl.appendRestoreOps(c, dst) })
	stop()
	if err == nil && !c.isClosed() {
		return true
	}
	c.fail(err)
	c.wg.Wait()
	cl.forgetNext(c)
	if errors.Is(c.loss.Err, errOverdue) {
		c.loss.Err = errors.New("logged in, but no PONG after the subscriptions")
	}
	return false
}

// appendRestoreOps appends the operations that make the subscriptions that c does not have. From now on, c also gets the
// SUB or UNSUB of each later change. mu is held.
func (cl *Client) appendRestoreOps(c *conn, dst []byte) []byte {
	var subs []*subscription
	now := time.Now()
	cl.applyRefusals()
	for _, s := range cl.subs.bySID {
		if !s.second.isSubscribed() {
			s.countsDiffer, s.sentAt = false, now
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

// forgetNext clears Client.next if c has ended before it came into use.
func (cl *Client) forgetNext(c *conn) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.next == c {
		cl.next = nil
	}
	cl.takeBackReplies(c)
}
