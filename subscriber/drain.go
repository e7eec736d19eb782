package subscriber

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"
)

// This file has the steps of Subscriber.Drain and Subscription.Drain.

// awaitArrival waits for the messages that the broker has sent to subs. It waits for a stale connection only for a queue
// group, whose other members do not get those messages. Any other subscription would have ended a moment later anyway,
// or its stream keeps the messages.
func (s *Subscriber) awaitArrival(ctx context.Context, subs ...*Subscription) error {
	isMember := func(sub *Subscription) bool { return sub.opts.isQueue && !sub.queue.closed() }
	if slices.ContainsFunc(subs, isMember) {
		return s.client.AwaitArrivalPastLoss(ctx)
	}
	return s.client.AwaitArrival(ctx)
}

// drainQueues ends subscriptions after Client.SendUnsub, when all their messages have arrived. It waits until those were
// handled, or ctx ends, and returns the number of messages left.
func drainQueues(ctx context.Context, subs ...*Subscription) (unhandled int) {
	began := time.Now()
	var readers sync.WaitGroup
	for _, sub := range subs {
		sub.beginDrain()
		if sub.isDurable() {
			// Each has a goroutine, so that a long handler delays no other handover. It ends with ctx.
			readers.Go(func() { sub.reader.mode.continueDrain(ctx) })
		}
	}
	readers.Wait()
	for _, sub := range subs {
		unhandled += sub.awaitFinished(ctx, began)
	}
	return unhandled
}

func (s *Subscription) beginDrain() {
	s.subscriber.client.DeliverHeld(s.sid)
	_ = s.subscriber.client.Unsubscribe(s.sid, 0) // an error means that the client is closed
	if s.queue.gate != nil {
		s.queue.setHandover(handoverUndecided)
	}
	s.endWith(nil, true)
}

// awaitFinished waits until all messages of an ended subscription were handled, or ctx ends. It returns the number of
// messages left. The program may abandon the subscription meanwhile, which also ends the wait.
func (s *Subscription) awaitFinished(ctx context.Context, began time.Time) int {
	for s.delaysDrain(began, time.Now()) {
		select {
		case <-s.queue.finished:
		case <-time.After(abandonedCheckInterval):
		case <-ctx.Done():
			s.end(nil) // ends a handover of Durable
			waiting, _, busy := s.queue.size()
			return waiting + busy
		}
	}
	return 0
}

// settle waits until the broker has the acks, the replies and the published messages. hasOnlyRequests is from
// Client.WatchAcks. The requests of a stream's reader are of no use after Drain, so an outage may lose them.
func (s *Subscriber) settle(ctx context.Context, hasOnlyRequests func() bool) error {
	mayLoseAll := func() bool { return hasOnlyRequests() && !s.hasUserMessages() }
	if !s.client.Connected() && mayLoseAll() { // Settle would wait for a reconnect to send a queued request
		return nil
	}
	err := s.client.Settle(ctx)
	if _, isLost := errors.AsType[*InterruptedError](err); isLost && mayLoseAll() {
		return nil
	}
	return err
}
