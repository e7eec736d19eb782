package subscriber

import (
	"context"
	"errors"
	"fmt"
	"time"

	"vigil/internal/client"
	"vigil/internal/client/liveness"
)

// sharer is embedded in Subscriber under this name, so that the field is not exported.
type sharer = client.ShareFunc

// errBlockShared is the error for Block on a connection that also has a publisher. A handler that waits for a reply
// frees no space in its queue. The reader would wait for the handler, and the handler for the reader.
var errBlockShared = fmt.Errorf("%w: Block and publisher.From exclude each other: Block would also delay replies; raise MaxPending, or use publisher.Connect", ErrBadOption)

// share is called by publisher.From.
func (s *Subscriber) share(onRefused func(*PermissionError, int64)) (client.Shared, error) {
	if err := s.client.Err(); err != nil {
		return client.Shared{}, err
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.publisherRefused != nil {
		return client.Shared{}, errors.New("the subscriber has a publisher already; use that one")
	}
	for sub := range s.subs {
		if sub.opts.overflow == pauseUpTo {
			return client.Shared{}, errBlockShared
		}
	}
	s.publisherRefused = onRefused
	return client.Shared{Client: s.client, InboxPrefix: s.cfg.InboxPrefix}, nil
}

// hasPublisher reports whether a publisher sends on this connection.
func (s *Subscriber) hasPublisher() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.publisherRefused != nil
}

// passRefused passes a refused message or subscription to the publisher, if there is one.
func (s *Subscriber) passRefused(e *PermissionError, connNumber int64) {
	s.mu.Lock()
	onRefused := s.publisherRefused
	s.mu.Unlock()
	if onRefused != nil {
		onRefused(e, connNumber)
	}
}

// confirmTimeout limits how long Close waits until the broker has confirmed the publisher's messages. It is the same as
// publisher.DefaultCloseTimeout.
const confirmTimeout = time.Second

// lateWait is the part of confirmTimeout that shows whether the broker's PONG is late. That needs a round trip and 200 ms.
const lateWait = confirmTimeout / 2

// awaitPaused waits for a paused broker that has unconfirmed messages. It returns how long Close may still wait for a
// confirmation.
func (s *Subscriber) awaitPaused() time.Duration {
	began := time.Now()
	if status := s.client.Status(); status.Queued.Messages+status.Unconfirmed.Messages > 0 && s.client.Connected() {
		brief, cancel := context.WithTimeout(context.Background(), lateWait)
		defer cancel()
		_ = s.client.Barrier(brief) // closeShared reports the messages that are left
	}
	s.client.AwaitPaused(context.Background(), began)
	waited := time.Since(began)
	rest := confirmTimeout - min(waited, lateWait)
	return min(rest, max(0, liveness.MaxCloseWait-waited))
}

// closeShared closes a client that also has a publisher. It returns an *UnsentError if messages are left.
func (s *Subscriber) closeShared(ctx context.Context, confirmWait time.Duration) error {
	if status := s.client.Status(); s.client.Connected() && status.Queued.Messages+status.Unconfirmed.Messages > 0 {
		brief, cancel := context.WithTimeout(ctx, confirmWait)
		defer cancel()
		_ = s.client.Barrier(brief) // no error is lost: CloseWithin returns the number of messages left
	}
	return s.client.CloseWithin(ctx)
}
