package client

import "context"

// The methods in this file wait until published messages have reached the server, or the kernel.

// Flush waits until the server has received all messages and subscriptions sent before, as Barrier does. It returns the
// operations that the server has refused since the previous Flush: one or several *PermissionError. If several calls
// run at the same time, each returns all of them, since the client does not know which caller an operation is from.
func (tx *sender) Flush(ctx context.Context) error {
	tx.mu.Lock()
	reported := tx.refusals.reported
	tx.mu.Unlock()
	if err := tx.Barrier(ctx); err != nil {
		return err
	}
	tx.mu.Lock()
	defer tx.mu.Unlock()
	return tx.refusals.takeSince(reported)
}

// Barrier waits until the server has received everything that was published and subscribed before: it has answered a
// PING that was sent after that. Messages that were lost with an earlier connection are not included, see
// Event.Unconfirmed. While there is no connection, Barrier waits for one. It returns an *InterruptedError if the
// connection is lost meanwhile, ctx's error if ctx ends first, and ErrClosed after Close.
func (tx *sender) Barrier(ctx context.Context) error {
	tx.mu.Lock()
	for !tx.established() || tx.closing {
		if tx.closing {
			err := tx.closedError()
			tx.mu.Unlock()
			return err
		}
		changed := tx.nextChange()
		tx.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return ctx.Err()
		}
		tx.mu.Lock()
	}
	done := make(chan error, 1) // buffered: Barrier may have returned
	tx.out.addPing(done)
	tx.sendInTime(ctx)
	tx.wakeWriter()
	tx.mu.Unlock()
	select {
	case err := <-done:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

// AwaitWritten waits until the kernel has all messages that were published before. The kernel sends them even if the
// program is killed after that. Without a connection, AwaitWritten does not wait.
func (tx *sender) AwaitWritten(ctx context.Context) {
	tx.mu.Lock()
	defer tx.mu.Unlock()
	tx.awaitWritten(ctx)
}

// awaitWritten is AwaitWritten for a caller that holds mu. It releases mu meanwhile.
func (tx *sender) awaitWritten(ctx context.Context) {
	tx.sendInTime(ctx)
	tx.writtenCalls++
	defer func() { tx.writtenCalls-- }()
	tx.wakeWriter()
	for all := tx.counters.outMessages; tx.established() && !tx.closing && tx.writtenMessages() < all; {
		changed := tx.nextChange()
		tx.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
		}
		tx.mu.Lock()
		if ctx.Err() != nil {
			return
		}
	}
}

// writtenMessages returns the number of published messages that were written to the socket, or dropped. mu is held.
func (tx *sender) writtenMessages() int64 {
	n := tx.counters.outMessages - tx.out.tally.Messages
	if tx.own.out.current != nil {
		n -= tx.own.out.current.tally.Messages
	}
	return n
}

// answerFlush sends the result to a waiting Flush. done may be nil.
func answerFlush(done chan<- error, err error) {
	if done != nil {
		done <- err // does not block: the channel has a buffer
	}
}
