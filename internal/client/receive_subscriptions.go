package client

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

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
		cl.protection.Expect(s.sentAt)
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

// endIfDelivered removes a subscription that has got its maximum number of messages.
func (cl *Client) endIfDelivered(s *subscription, delivered int64) {
	cl.mu.Lock()
	defer cl.mu.Unlock()
	if delivered >= s.max && cl.subs.bySID[s.sid] == s {
		cl.dropSubscription(s)
		if s.countsDiffer || s.max-s.deliveredBefore > wire.MaxUnsub { // the server does not end it: see Unsubscribe
			cl.sendUnsub(s)
		}
	}
}

// AwaitArrival waits until all messages that the server has sent have arrived. Without a connection it returns at once:
// messages that were in flight are lost. But while there is a second line, it waits until the client has kept or left a
// stale connection. That server may have older messages than the held ones.
func (cl *Client) AwaitArrival(ctx context.Context) error {
	for {
		err := cl.await(ctx, func() bool { return cl.established() || cl.second == nil })
		if err != nil || !cl.Connected() {
			return ctx.Err()
		}
		err = cl.Barrier(ctx)
		if _, isLost := errors.AsType[*connection.InterruptedError](err); !isLost {
			return err
		}
	}
}
