package client

import (
	"fmt"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// Subscribe registers a subscription. It sends the SUB at once, or with all others as soon as there is a connection.
// The connection's reader calls handler with every message, in order. handler must not block, must not keep the memory
// of the Op, and must not call Close. The caller must have checked subject and queue.
func (rx *receiver) Subscribe(subject, queue string, handler func(*wire.Op)) (sid string, err error) {
	return rx.SubscribeOn(OnDoubt, subject, queue, handler, nil)
}

// SubscribeOr is like Subscribe, but calls refused if the server refuses the subscription because of a limit: too
// many subscriptions, or the SUB line is too long. refused is called once for each connection on which that happens. It
// gets the connection's number, as Stats.Connections counts, and must not block. If it is already known that the line
// is too long, SubscribeOr returns the error. It is for the inboxes of a publisher, which Event.CatchesUp ignores.
func (rx *receiver) SubscribeOr(subject, queue string, handler func(*wire.Op), refused func(e *connection.PermissionError, number int64)) (sid string, err error) {
	return rx.subscribe(OnDoubt, subject, queue, handler, refused, true)
}

// SubscribeOn is like SubscribeOr, and selects when the subscription is also made at a second server. For a queue group,
// that is always OnLeave. Without a queue group, OnLeave means that the subscription reads a stream.
func (rx *receiver) SubscribeOn(lines Lines, subject, queue string, handler func(*wire.Op), refused func(e *connection.PermissionError, number int64)) (sid string, err error) {
	return rx.subscribe(lines, subject, queue, handler, refused, false)
}

func (rx *receiver) subscribe(lines Lines, subject, queue string, handler func(*wire.Op), refused func(*connection.PermissionError, int64), isInbox bool) (sid string, err error) {
	if queue != "" {
		lines = OnLeave
	}
	rx.mu.Lock()
	defer rx.mu.Unlock()
	if rx.closing {
		return "", rx.closedError()
	}
	s := rx.subs.add(subject, queue, lines, handler)
	if rx.isTooLong(s.length()) {
		rx.subs.remove(s)
		return "", rx.cfg.Errors.addName(fmt.Errorf("subscribe: %w", subLineError(subject, queue)))
	}
	s.isInbox = isInbox
	s.refused, s.sentAt = refused, time.Now()
	rx.enqueueControl(func(dst []byte) []byte { return wire.AppendSub(dst, subject, queue, s.sid) })
	if lines == Always {
		rx.protection.Expect(s.sentAt)
		if rx.own != nil {
			rx.own.requestPing() // the spare line gets the subscription only after this PONG
		}
	}
	rx.reportChange(s)
	return s.sid, nil
}

// Unsubscribe ends a subscription. If max is positive, it ends when max messages have been delivered since Subscribe,
// otherwise at once. An unknown sid is ignored. Messages that were already read may still reach the handler.
func (rx *receiver) Unsubscribe(sid string, max int64) error {
	rx.mu.Lock()
	defer rx.mu.Unlock()
	if rx.closing {
		return rx.closedError()
	}
	s := rx.subs.bySID[sid]
	if s == nil {
		return nil
	}
	if max <= s.delivered.Load() || s.unsubSent {
		rx.dropSubscription(s)
		if !s.unsubSent {
			rx.sendUnsub(s)
		}
		return nil
	}
	s.max = max
	s.limited.Store(true)
	if remaining := s.serverMax(); remaining > 0 {
		rx.enqueueControl(func(dst []byte) []byte { return wire.AppendUnsub(dst, sid, remaining) })
	}
	return nil
}

// SendUnsub sends the UNSUB of a subscription, but keeps its handler for messages that are in flight. Call Unsubscribe
// afterwards. With a Flush between the two calls, no message is lost.
func (rx *receiver) SendUnsub(sid string) error {
	rx.mu.Lock()
	defer rx.mu.Unlock()
	if rx.closing {
		return rx.closedError()
	}
	if s := rx.subs.bySID[sid]; s != nil && !s.unsubSent {
		s.unsubSent = true
		rx.subs.markChanged(s)
		rx.sendUnsub(s)
	}
	return nil
}

// dropSubscription removes a subscription from the registry. mu is held.
func (rx *receiver) dropSubscription(s *subscription) {
	rx.subs.remove(s)
	rx.counters.subsDropped.Add(1)
	rx.reportChange(s)
}

// reportChange wakes the supervisor if the spare line may depend on a subscription that has begun or ended. mu is held.
func (rx *receiver) reportChange(s *subscription) {
	rx.subs.markChanged(s)
	isFirst := rx.cfg.SecondLine && s.lines == OnDoubt && rx.subs.withLines[OnDoubt] <= 1
	switch {
	case s.lines == Always, rx.subs.hasMerges:
		rx.reportNews()
	case isFirst:
		signal(rx.wake)
	}
}

// sendUnsub ends a subscription at all servers that have it. mu is held.
func (rx *receiver) sendUnsub(s *subscription) {
	unsub := func(dst []byte) []byte { return wire.AppendUnsub(dst, s.sid, 0) }
	rx.enqueueControl(unsub)
	if s.spare.isSubscribed() && rx.spare != nil {
		rx.spare.enqueue(unsub)
	}
}

// enqueueControl sends a SUB or UNSUB on the connections that have the subscriptions already: the one in use, and the
// next one while it is being established. If there is neither, the next connection will get all subscriptions from the
// registry. mu is held.
func (rx *receiver) enqueueControl(encode func([]byte) []byte) {
	for _, c := range []*conn{rx.own, rx.next} {
		if c != nil && c.out.leaving == nil {
			c.enqueue(encode)
		}
	}
}

// endIfDelivered removes a subscription that has got its maximum number of messages.
func (rx *receiver) endIfDelivered(s *subscription, delivered int64) {
	rx.mu.Lock()
	defer rx.mu.Unlock()
	if delivered >= s.max && rx.subs.bySID[s.sid] == s {
		rx.dropSubscription(s)
		if s.serverMax() == 0 {
			rx.sendUnsub(s)
		}
	}
}

// SetOnlyAcks sets whether all published messages are the acks and requests of subscriptions that read streams.
func (rx *receiver) SetOnlyAcks(onlyAcks bool) { rx.events.OnlyAcks.Store(onlyAcks) }
