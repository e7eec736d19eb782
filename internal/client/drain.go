package client

import (
	"context"
	"errors"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
)

// The methods in this file are for the Drain of a subscriber: they wait for its last messages, and follow its last acks.

// AwaitArrival waits until all messages that the server has sent have arrived. Without a connection it returns at once:
// messages that were in flight are lost. But while there is a spare line, it waits until the client has kept or left a
// stale connection. That server may have older messages than the held ones.
func (cl *Client) AwaitArrival(ctx context.Context) error {
	_, err := cl.awaitArrival(ctx)
	return err
}

// AwaitArrivalPastLoss is like AwaitArrival, but gives a stale connection some time to work again. If that connection stays
// silent, the result is nil: EventLost has reported it.
func (cl *Client) AwaitArrivalPastLoss(ctx context.Context) error {
	hasAll, err := cl.awaitArrival(ctx)
	if hasAll || err != nil {
		return err
	}
	cl.awaitRevival(ctx)
	if !cl.Connected() {
		return ctx.Err()
	}
	return cl.AwaitArrival(ctx)
}

// awaitArrival is AwaitArrival. hasAll is true if a PONG has followed the messages.
func (cl *Client) awaitArrival(ctx context.Context) (hasAll bool, err error) {
	for {
		err = cl.await(ctx, func() bool { return cl.established() || cl.spare == nil })
		if err != nil || !cl.Connected() {
			return false, ctx.Err()
		}
		err = cl.Barrier(ctx)
		if _, isLost := errors.AsType[*connection.InterruptedError](err); !isLost {
			return err == nil, err
		}
	}
}

// awaitRevival waits while the own line is stale, at most until liveness.MaxCloseWait after its loss. It leaves half of the
// time of ctx to the handlers.
func (cl *Client) awaitRevival(ctx context.Context) {
	cl.mu.Lock()
	loss := cl.staleLoss()
	cl.mu.Unlock()
	if loss == nil {
		return
	}
	limit := time.Until(loss.At.Add(liveness.MaxCloseWait))
	if deadline, ok := ctx.Deadline(); ok {
		limit = min(limit, time.Until(deadline)/2)
	}
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	_ = cl.await(ctx, func() bool { return cl.staleLoss() != loss }) // the caller checks the connection and its own ctx
}

// staleLoss returns nil unless the own line is stale and open. mu is held.
func (cl *Client) staleLoss() *connection.Loss {
	if cl.own == nil {
		return nil
	}
	return cl.own.stale.Load()
}

// WatchAcks is called after BeginEnd. Its result reports whether only requests were unconfirmed at this call, or were
// published later. If so, no ack, nak or reply can be lost, because those have no reply subject.
func (cl *Client) WatchAcks() (hasOnlyRequests func() bool) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	confirmed := cl.countFinished(cl.left())
	return func() bool {
		cl.mu.Lock()
		defer cl.mu.Unlock()
		return max(cl.lastAck, cl.lastReply) <= confirmed
	}
}

// coverQueuedAcks is called before a new connection comes into use. Its writer drops obsolete requests, which then count
// as finished before an earlier ack does. So that ack counts as unconfirmed until the whole queue is finished. mu is held.
func (cl *Client) coverQueuedAcks() {
	if cl.lastAck > cl.countFinished(cl.unfinished()) {
		cl.lastAck = cl.counters.outMessages
	}
}
