package subscriber

import (
	"context"
	"errors"
	"fmt"

	"vigil/internal/client"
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
	s.client.SetOnlyAcks(false)
	return client.Shared{Client: s.client, InboxPrefix: s.cfg.InboxPrefix}, nil
}

// hasPublisher reports whether a publisher sends on this connection.
func (s *Subscriber) hasPublisher() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.publisherRefused != nil
}

// awaitOwnMessages waits until the publisher's messages are written. An UNSUB would overtake them, and its subscription
// would miss them.
func (s *Subscriber) awaitOwnMessages(ctx context.Context) {
	if s.hasPublisher() {
		s.client.AwaitWritten(ctx)
	}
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
