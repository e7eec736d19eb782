package client

import (
	"context"
	"errors"
	"time"

	"vigil/internal/client/search"
)

// errOvertaken is the error of a connection that is open, but still silent when a second attempt has logged in.
var errOvertaken = errors.New("a second attempt has answered first")

// subscribeOrReplace makes the subscriptions on c. If c stays silent and a second attempt logs in, it makes them there.
// It returns the last connection that it has used. If isConfirmed is false, that connection is closed.
func (cl *Client) subscribeOrReplace(ctx context.Context, c *conn) (last *conn, isConfirmed bool) {
	// A spare line with subscriptions may have the only copies of messages and replies.
	if !c.in.noSubs.Load() {
		return c, cl.subscribeAll(ctx, c)
	}
	race := search.Race[*conn]{Second: cl.dialer.findAny, Discard: (*conn).dismiss}
	race.First = func(raceCtx context.Context, silent func(time.Duration)) (*conn, *search.Failure) {
		if err := cl.subscribeUntil(ctx, c, raceCtx.Done(), silent); err != nil {
			return c, &search.Failure{Outcome: search.Unfinished, Err: err}
		}
		return c, nil
	}
	winner, failure := race.Run(ctx)
	switch {
	case failure != nil:
		c.dismiss() // it may still be open if ctx has just ended
		return c, false
	case winner == c:
		return c, true
	}
	cl.retire(c)
	winner.login.timeout = c.login.timeout // the server may be slow only with subscriptions
	return winner, cl.subscribeAll(ctx, winner)
}

// retire ends a connection that a second attempt has overtaken. Its server may have the SUBs, and gives each message of a
// queue group to only one member. So c still delivers those, until the PONG after its UNSUBs. It drops other messages:
// the next connection gets them too, or they are in the deaf window.
func (rx *receiver) retire(c *conn) {
	c.in.isRetired.Store(true)
	rx.forgetNext(c)
	rx.mu.Lock()
	hasGroups := rx.subs.inGroups > 0
	c.enqueue(rx.subs.appendUnsubs)
	rx.mu.Unlock()
	rx.goUntilClosed(func(ctx context.Context) {
		defer c.dismiss()
		if hasGroups {
			stop := c.expectProgress(ctx, max(c.login.timeout, rx.cfg.AttemptTimeout))
			defer stop()
			c.roundTrip(ctx)
		}
	})
}
