package client

import (
	"context"
	"errors"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// A program ends its client in these steps: BeginEnd; Settle, for a Drain; SendLast; AwaitPaused; CloseWithin.

// BeginEnd makes CloseWithin also count the messages that are lost or dropped from now on, or in the present outage.
func (tx *sender) BeginEnd() {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.ledger.beginEnd(tx.established())
}

// Settle calls BeginEnd, and waits until the server has received everything that was published before, even if that takes
// several connections. If there is no connection and nothing to send, it does not wait. It returns an *InterruptedError if
// messages were lost with a connection, ctx's error if ctx ends first, and ErrClosed after Close.
func (tx *sender) Settle(ctx context.Context) error {
	tx.BeginEnd()
	if err := tx.awaitReplies(ctx); err != nil {
		return err
	}
	for tx.unsettled() {
		err := tx.Barrier(ctx)
		if _, lost := errors.AsType[*connection.InterruptedError](err); err != nil && !lost {
			return err
		}
		if err == nil {
			break
		}
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	isOnStale := tx.own != nil && tx.own.stale.Load() != nil && tx.own.tracker.unconfirmed().Messages > 0
	if isOnStale || tx.ledger.recent.lost.Messages > 0 {
		return &connection.InterruptedError{Loss: tx.ledger.lastLoss, Client: tx.cfg.Errors.Client}
	}
	return nil
}

// unsettled reports whether there may be messages that the server has not received.
func (tx *sender) unsettled() bool {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	isConnected := tx.established() && !tx.closing
	willResend := tx.cfg.Resend && tx.own != nil && tx.own.tracker.unconfirmed().Messages > 0 // from a stale connection
	return isConnected || willResend || tx.out.tally.Messages > 0
}

// SendLast refuses further messages with ErrClosed, and waits until the server has confirmed the earlier ones. It returns
// sooner if ctx ends, or if there is no connection. CloseWithin reports the messages that are left.
func (tx *sender) SendLast(ctx context.Context) {
	tx.mu.Lock()
	tx.isSealed = true
	tx.broadcast() // for publishers that wait for space
	tx.mu.Unlock()

	tx.confirmOwn(ctx)
	_ = tx.awaitReplies(ctx)
	tx.confirmOwn(ctx) // a spare line that ends leaves its replies to the own line
}

// confirmOwn waits for a PONG, if the connection in use works and has unfinished messages.
func (tx *sender) confirmOwn(ctx context.Context) {
	tx.mu.Lock()
	mustWait := tx.established() && tx.own != nil && tx.out.tally.Plus(tx.own.tracker.unconfirmed()).Messages > 0
	tx.mu.Unlock()
	if mustWait && ctx.Err() == nil {
		_ = tx.Barrier(ctx)
	}
}

// AwaitPaused is for Close. It waits while a server that looks paused has not confirmed the messages that were sent to it,
// at most until liveness.MaxCloseWait after began.
func (tx *sender) AwaitPaused(ctx context.Context, began time.Time) {
	ctx, cancel := context.WithDeadline(ctx, began.Add(liveness.MaxCloseWait))
	defer cancel()
	for ctx.Err() == nil {
		c, state := tx.describeOwn()
		if c == nil {
			return
		}
		state.Dial = liveness.DialForClose(c.nc, c.Activity, state)
		if !state.LooksPaused(time.Now()) {
			return
		}
		_ = tx.Barrier(ctx) // fails when the connection becomes stale; Close reports the messages that are left
	}
}

// describeOwn returns nil unless the own line has unconfirmed messages.
func (tx *sender) describeOwn() (*conn, liveness.Closing) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	c := tx.own
	if c == nil || tx.closing || c.tracker.unconfirmed().Messages == 0 {
		return nil, liveness.Closing{}
	}
	return c, c.describeClosing()
}

// unfinished returns the messages that are queued, or wait for a confirmation on an open connection. mu is held.
func (tx *sender) unfinished() connection.UnsentError {
	u := connection.UnsentError{Queued: tx.out.tally}
	for _, c := range [...]*conn{tx.own, tx.spare, tx.next} {
		if c != nil {
			u.Queued = u.Queued.Plus(c.out.replies.tally)
			u.Unconfirmed = u.Unconfirmed.Plus(c.tracker.unconfirmed())
		}
	}
	return u
}

// left returns the messages that Close would report now. BeginEnd has been called. mu is held.
func (tx *sender) left() connection.UnsentError {
	u := tx.unfinished()
	u.Queued = u.Queued.Plus(tx.ledger.recent.dropped)
	u.Unconfirmed = u.Unconfirmed.Plus(tx.ledger.recent.lost)
	return u
}
