package client

import (
	"context"
	"errors"

	"vigil/connection"
)

// The methods in this file wait until published messages have reached the server, or the kernel.

// Flush waits until the server has received all messages and subscriptions sent before, as Barrier does. It returns the
// operations that the server has refused since the previous Flush: one or several *PermissionError. If several calls
// run at the same time, each returns all of them, since the client does not know which caller an operation is from.
func (cl *Client) Flush(ctx context.Context) error {
	cl.mu.Lock()
	reported := cl.refusals.reported
	cl.mu.Unlock()
	if err := cl.Barrier(ctx); err != nil {
		return err
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.refusals.takeSince(reported)
}

// Barrier waits until the server has received everything that was published and subscribed before: it has answered a
// PING that was sent after that. Messages that were lost with an earlier connection are not included, see
// Event.Unconfirmed. While there is no connection, Barrier waits for one. It returns an *InterruptedError if the
// connection is lost meanwhile, ctx's error if ctx ends first, and ErrClosed after Close.
func (cl *Client) Barrier(ctx context.Context) error {
	cl.mu.Lock()
	for !cl.established() || cl.closing {
		if cl.closing {
			err := cl.closedError()
			cl.mu.Unlock()
			return err
		}
		changed := cl.nextChange()
		cl.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
		cl.mu.Lock()
	}
	done := make(chan error, 1) // buffered: Barrier may have returned
	cl.out.addPing(done)
	cl.wakeWriter()
	cl.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// Settle waits until the server has received everything that was published before, even if that takes several
// connections. If there is no connection and nothing to send, it does not wait. It returns an *InterruptedError if one
// of these connections was lost with unconfirmed messages. If there is no connection when Settle is called, the
// connection that was lost last also counts. It returns ctx's error if ctx ends first, and ErrClosed after Close.
func (cl *Client) Settle(ctx context.Context) error {
	cl.mu.Lock()
	before := cl.unconfirmedTotal.Minus(cl.unconfirmedNow) // while disconnected, the last loss counts as a new one
	cl.mu.Unlock()
	if err := cl.awaitReplies(ctx); err != nil {
		return err
	}
	for cl.unsettled() {
		err := cl.Barrier(ctx)
		if _, lost := errors.AsType[*connection.InterruptedError](err); err != nil && !lost {
			return err
		}
		if err == nil {
			break
		}
	}
	if cl.unconfirmedLost() != before {
		cl.mu.Lock()
		defer cl.mu.Unlock()
		return &connection.InterruptedError{Loss: cl.interruptedBy, Client: cl.cfg.Errors.Client}
	}
	return nil
}

// unconfirmedLost returns the messages that were sent on lost or stale connections, and not confirmed.
func (cl *Client) unconfirmedLost() connection.Tally {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.conn != nil && cl.conn.stale.Load() != nil {
		return cl.unconfirmedTotal.Plus(cl.conn.tracker.unconfirmed())
	}
	return cl.unconfirmedTotal
}

// unsettled reports whether there may be messages that the server has not received.
func (cl *Client) unsettled() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.established() && !cl.closing || cl.out.tally.Messages > 0
}

// AwaitWritten waits until the kernel has all messages that were published before. The kernel sends them even if the
// program is killed after that. Without a connection, AwaitWritten does not wait.
func (cl *Client) AwaitWritten(ctx context.Context) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	cl.writtenCalls++
	defer func() { cl.writtenCalls-- }()
	cl.wakeWriter()
	for all := cl.counters.outMessages; cl.established() && !cl.closing && cl.writtenMessages() < all; {
		changed := cl.nextChange()
		cl.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		cl.mu.Lock()
		if ctx.Err() != nil {
			return
		}
	}
}

// writtenMessages returns the number of published messages that were written to the socket, or dropped. mu is held.
func (cl *Client) writtenMessages() int64 {
	n := cl.counters.outMessages - cl.out.tally.Messages
	if cl.conn.current != nil {
		n -= cl.conn.current.tally.Messages
	}
	return n
}

// answerFlush sends the result to a waiting Flush. done may be nil.
func answerFlush(done chan<- error, err error) {
	if done != nil {
		done <- err // does not block: the channel has a buffer
	}
}
