package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// pubOverhead is the maximum number of bytes that a PUB or HPUB has in addition to its subject, reply subject, header
// and payload. The two sizes in its control line have up to 9 digits each.
const pubOverhead = len("HPUB ") + 4*len(" ") + 2*9 + 2*len("\r\n")

// Publish queues a message, and the connection's writer sends it at once. header is a block from wire.AppendHeader, or
// nil. Publish does not keep its arguments. The caller must have checked subject, reply and header: the server would
// parse a space or a line end in them as part of the protocol.
//
// While there is a connection, Publish waits if OutBuffer is full, until there is space or ctx ends. Without a
// connection, the message is queued, and sent in order after the subscriptions were restored. If AwayBuffer is full,
// Publish returns ErrAwayBufferFull. A nil error means that the message was queued, not that it was delivered. Flush
// reports whether the server has received it, and Event.Unconfirmed counts the messages for which that is not known.
func (cl *Client) Publish(ctx context.Context, subject, reply string, header, payload []byte) error {
	for {
		if err := ctx.Err(); err != nil {
			return err
		}
		_, full, err := cl.Offer(subject, reply, header, payload)
		if full == nil {
			return err
		}
		select {
		case <-full:
		case <-ctx.Done():
		}
	}
}

// Offer is like Publish, but does not wait. If there is no space, the message is not queued, and Offer returns a
// channel, full, that is closed when there may be space again. If the message was queued, Offer returns its number. The
// first message has number 1.
func (cl *Client) Offer(subject, reply string, header, payload []byte) (number int64, full <-chan struct{}, err error) {
	n := len(subject) + len(reply) + len(header) + len(payload) + pubOverhead
	cl.mu.Lock()
	defer cl.mu.Unlock()
	hasMaxAge := cl.cfg.AwayAge > 0 && !cl.established()
	if hasMaxAge {
		cl.dropExpired(time.Now()) // frees space
	}
	fits, err := cl.checkSpace(n, int64(len(header)+len(payload)), len(header) > 0)
	if err != nil {
		return 0, nil, err
	}
	if !fits {
		full = cl.nextChange()
		cl.requestPong() // both calls make space soon
		cl.wakeWriter()
		return 0, full, nil
	}
	if cl.maxLine > 0 && cl.isTooLong(lengthOfPub(len(subject), len(reply), len(header), len(payload))) {
		return 0, nil, cl.cfg.Errors.addName(fmt.Errorf("publish: %w", lineError(subject)))
	}
	if hasMaxAge {
		cl.out.splitByAge(time.Now(), cl.cfg.AwayAge/agingSteps)
	}
	before := cl.out.size
	cl.out.addMessage(n, subject, reply, header, payload)
	cl.counters.outMessages++
	cl.counters.outBytes += int64(cl.out.size - before)
	if cl.conn != nil && cl.conn.writer == writerIdle { // a writer that collects messages continues by itself
		cl.conn.wakeWriter()
	}
	return cl.counters.outMessages, nil, nil
}

// agingSteps sets how exactly messages expire after AwayAge. While there is no connection, the client starts a new chunk
// every AwayAge/agingSteps, and dropExpired drops whole chunks.
const agingSteps = 8

// checkSpace reports whether a message of n bytes can be queued now. size is the size of header and payload. If it
// returns false without an error, the queue is full, and the caller must wait. mu is held.
func (cl *Client) checkSpace(n int, size int64, hasHeader bool) (bool, error) {
	switch {
	case cl.closing:
		return false, cl.closedError()
	case size > maxInbound:
		return false, &connection.PayloadError{Size: size, Max: maxInbound, Client: cl.cfg.Errors.Client}
	case cl.maxPayload > 0 && size > cl.maxPayload:
		return false, &connection.PayloadError{Size: size, Max: cl.maxPayload, Client: cl.cfg.Errors.Client}
	case hasHeader && !cl.headers:
		return false, cl.cfg.Errors.NoHeaders
	case cl.established():
		fits := cl.out.size == 0 || cl.out.size+n <= cl.cfg.OutBuffer
		kept := cl.out.size + cl.conn.unconfirmed.size // bytes that Resend keeps until they are confirmed
		return fits && (!cl.cfg.Resend || kept == 0 || kept+n <= cl.cfg.KeepUnconfirmed), nil
	case cl.out.size+n > cl.cfg.AwayBuffer:
		return false, cl.cfg.Errors.AwayBufferFull
	}
	return true, nil
}

// wakeWriter wakes the writer of the connection in use. mu is held.
func (cl *Client) wakeWriter() {
	if cl.conn != nil {
		cl.conn.wakeWriter()
	}
}

// Connected reports whether there is a connection, even if it is suspect.
func (cl *Client) Connected() bool {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	return cl.established() && !cl.closing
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

// Subscribe registers a subscription. It sends the SUB at once, or with all others as soon as there is a connection.
// The connection's reader calls handler with every message, in order. handler must not block, must not keep the memory
// of the Op, and must not call Close. The caller must have checked subject and queue.
func (cl *Client) Subscribe(subject, queue string, handler func(*wire.Op)) (sid string, err error) {
	return cl.SubscribeOr(subject, queue, handler, nil)
}

// SubscribeOr is like Subscribe, but calls refused if the server refuses the subscription because of a limit: too
// many subscriptions, or the SUB line is too long. refused is called once for each connection on which that happens. It
// gets the connection's number, as Stats.Connections counts, and must not block. If it is already known that the line
// is too long, SubscribeOr returns the error.
func (cl *Client) SubscribeOr(subject, queue string, handler func(*wire.Op), refused func(e *connection.PermissionError, number int64)) (sid string, err error) {
	return cl.SubscribeOn(OnDoubt, subject, queue, handler, refused)
}

// SubscribeOn is like SubscribeOr, and selects when the subscription is also made at a second server. For a queue group,
// that is always OnLeave.
func (cl *Client) SubscribeOn(lines Lines, subject, queue string, handler func(*wire.Op), refused func(e *connection.PermissionError, number int64)) (sid string, err error) {
	if queue != "" {
		lines = OnLeave
	}
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.closing {
		return "", cl.closedError()
	}
	s := cl.subs.add(subject, queue, lines, handler)
	if cl.isTooLong(s.length()) {
		cl.subs.remove(s)
		return "", cl.cfg.Errors.addName(fmt.Errorf("subscribe: %w", subLineError(subject, queue)))
	}
	s.refused, s.sentAt = refused, time.Now()
	cl.enqueueControl(func(dst []byte) []byte { return wire.AppendSub(dst, subject, queue, s.sid) })
	if lines == Always {
		cl.protection.expect(s.sentAt)
		if cl.conn != nil {
			cl.conn.requestPing() // the second line gets the subscription only after this PONG
		}
	}
	cl.wakeForSub(s)
	return s.sid, nil
}

// Unsubscribe ends a subscription. If max is positive, it ends when max messages have been delivered since Subscribe,
// otherwise at once. An unknown sid is ignored. Messages that were already read may still reach the handler.
func (cl *Client) Unsubscribe(sid string, max int64) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.closing {
		return cl.closedError()
	}
	s := cl.subs.bySID[sid]
	if s == nil {
		return nil
	}
	if max <= s.delivered.Load() || s.unsubSent {
		cl.dropSubscription(s)
		if !s.unsubSent {
			cl.sendUnsub(s)
		}
		return nil
	}
	s.max = max
	s.limited.Store(true)
	// The server counts from the SUB on this connection. If it cannot count, the client ends the subscription itself.
	if remaining := max - s.deliveredBefore; remaining <= wire.MaxUnsub && !s.countsDiffer {
		cl.enqueueControl(func(dst []byte) []byte { return wire.AppendUnsub(dst, sid, remaining) })
	}
	return nil
}

// SendUnsub sends the UNSUB of a subscription, but keeps its handler for messages that are in flight. Call Unsubscribe
// afterwards. With a Flush between the two calls, no message is lost.
func (cl *Client) SendUnsub(sid string) error {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if cl.closing {
		return cl.closedError()
	}
	if s := cl.subs.bySID[sid]; s != nil && !s.unsubSent {
		s.unsubSent = true
		cl.sendUnsub(s)
	}
	return nil
}

// dropSubscription removes a subscription from the registry. mu is held.
func (cl *Client) dropSubscription(s *subscription) {
	cl.subs.remove(s)
	cl.counters.subsDropped.Add(1)
	cl.wakeForSub(s)
}

// wakeForSub wakes the supervisor if the second line may depend on a subscription that has begun or ended. mu is held.
func (cl *Client) wakeForSub(s *subscription) {
	isFirst := cl.cfg.SecondLine && s.lines == OnDoubt && cl.subs.withLines[OnDoubt] <= 1
	if s.lines == Always || cl.second != nil || isFirst {
		signal(cl.wake)
	}
}

// sendUnsub ends a subscription at all servers that have it. mu is held.
func (cl *Client) sendUnsub(s *subscription) {
	unsub := func(dst []byte) []byte { return wire.AppendUnsub(dst, s.sid, 0) }
	cl.enqueueControl(unsub)
	if s.second.isSubscribed() && cl.second != nil {
		cl.second.enqueue(unsub)
	}
}

// enqueueControl sends a SUB or UNSUB on the connections that have the subscriptions already: the one in use, and the
// next one while it is being established. If there is neither, the next connection will get all subscriptions from the
// registry. mu is held.
func (cl *Client) enqueueControl(encode func([]byte) []byte) {
	for _, c := range []*conn{cl.conn, cl.next} {
		if c != nil && c.leaving == nil {
			c.enqueue(encode)
		}
	}
}
