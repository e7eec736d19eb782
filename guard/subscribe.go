package guard

import (
	"errors"
	"fmt"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/merge"
)

var errNoGuard = errors.New("guard: subscribe: the connection has no guard; pass guard.Option to nats.Connect as the last option")

// Subscribe is nc.Subscribe at two servers of a cluster. If one of them fails, handler still gets each message once, and
// in the order of its publisher. nc must have been connected with [Option].
//
// The calls of handler do not overlap. Up to 500,000 messages or 64 MiB wait for it. Beyond that, messages are dropped,
// and the connection's error handler gets nats.ErrSlowConsumer, with a nats.Subscription for Pending and Dropped. Set
// limits and end the subscription with the methods of the result, not with those of that subscription or of Msg.Sub.
// Its PendingLimits are 500,000 messages and 64 MiB above yours. This call of the error handler can overlap with nats.go's
// other handlers.
//
// Msg.Respond works however late it is called. After a failover, it may use the second connection: Drain and nc.Barrier
// wait for these replies, and nc.Flush does not.
//
// Without a second server, with nats.NoEcho, or with a release of nats.go that the guard does not support, the
// subscription works, but is not protected. Errors of nats.go are returned unchanged.
func Subscribe(nc *nats.Conn, subject string, handler nats.MsgHandler) (*Subscription, error) {
	if handler == nil {
		return nil, nats.ErrBadSubscription
	}
	return subscribe(nc, subject, handler, nil)
}

// ChanSubscribe is [Subscribe] for a channel. As with nc.ChanSubscribe, a message is dropped if ch is full. The messages
// of the first 50 ms after a failure arrive at once, so ch needs space for them. Nothing is sent to ch after Unsubscribe
// or nc.Close has returned, and ch is never closed. To wait until ch has the messages that have arrived, use nc.Barrier:
// nc.Flush is not enough.
func ChanSubscribe(nc *nats.Conn, subject string, ch chan *nats.Msg) (*Subscription, error) {
	if ch == nil {
		return nil, nats.ErrBadSubscription
	}
	return subscribe(nc, subject, nil, ch)
}

// Subscription is the result of [Subscribe] and [ChanSubscribe]. Its methods are safe for concurrent use. A handler may
// call them.
type Subscription struct {
	// Fixed after construction.
	nc         *nats.Conn
	subject    string
	hasChannel bool
	own        *input // on the program's connection; its end is the end of the subscription
	done       chan struct{}

	// Fixed after construction, and nil after startPlain.
	merger *merger
	merged *mergedSub
	queue  *messageQueue

	replies     atomic.Pointer[replyRoute] // of the last request that had one, or nil
	isProtected atomic.Bool
}

// subscribe subscribes on the program's connection. Either handler or ch is nil.
func subscribe(nc *nats.Conn, subject string, handler nats.MsgHandler, ch chan *nats.Msg) (*Subscription, error) {
	g := guardOf(nc)
	if g == nil {
		return nil, errNoGuard
	}
	s := &Subscription{nc: nc, subject: subject, hasChannel: ch != nil, done: make(chan struct{})}
	start := s.startMerged
	if !hasSubFields {
		start = s.startPlain
	}
	if err := start(g, handler, ch); err != nil {
		return nil, err
	}
	return s, nil
}

// startMerged starts a subscription that can have a second line.
func (s *Subscription) startMerged(g *guard, handler nats.MsgHandler, ch chan *nats.Msg) (err error) {
	g.rehookErrors(s.nc) // the server may refuse the subscription
	m := g.mergerFor(s.nc)
	merged, limitErrors := &mergedSub{Subscription: s}, m.limitErrors.Load()
	if s.own, err = m.subscribeInput(s.nc, merged, merge.Own); err != nil {
		return err
	}
	s.merger, s.merged, s.queue = m, merged, newMessageQueue(s.own, ch)
	s.own.forwardBarriers(s.queue)
	m.do(func() {
		m.add(merged)
		if m.limitErrors.Load() != limitErrors { // the error has arrived before add
			m.refuse(merged, merge.Own, errMayBeOverLimit)
		}
	})
	g.stalls.add(s.own.sub, s.queue.handledCount)
	s.onEnd(func() {
		g.stalls.remove(s.own.sub)
		s.queue.changed.Signal()
		m.do(func() { m.remove(merged) })
	})
	// Owned by the subscription. Ends after it, when the handler has returned.
	go s.callHandler(handler)
	return nil
}

// onEnd calls f once, when the subscription has ended on the program's connection.
func (s *Subscription) onEnd(f func()) {
	end := sync.OnceFunc(f)
	s.own.sub.SetClosedHandler(func(string) { end() })
	if !s.IsValid() { // it has ended before it had the handler
		end()
	}
}

// callHandler handles the queue until the subscription has ended. The queue of a channel has only barriers.
func (s *Subscription) callHandler(handler nats.MsgHandler) {
	defer s.finish()
	var batch []delivery
	for isLast := false; !isLast; {
		batch, isLast = s.queue.take(batch)
		hasEnded := isLast
		for i, d := range batch {
			batch[i] = delivery{}
			switch {
			case d.barrier != nil: // as in nats.go, also after the end
				s.replies.Load().flush() // the barrier's function may end the program
				d.barrier.pass()
				hasEnded = !s.IsValid()
			case !hasEnded:
				size := pendingSize(d.msg)
				handler(d.bind(s.own.sub))
				isMessageNext := i+1 < len(batch) && batch[i+1].msg != nil
				if r := s.replies.Load(); r != nil && !isMessageNext && s.own.sub.IsDraining() {
					r.flush() // nc.Drain waits only while a message is pending
				}
				hasEnded = s.queue.handled(size)
			}
		}
	}
}

// finish is called once, after the last message.
func (s *Subscription) finish() {
	s.replies.Load().flush() // the program may exit right after a drain
	s.merger.do(func() { s.merger.remove(s.merged) })
	if r := s.replies.Load(); r != nil {
		time.AfterFunc(replyWait, func() { r.forget(s.own.sub, s.nc) })
	}
	close(s.done)
}

// Subject returns the subject of the subscription.
func (s *Subscription) Subject() string { return s.subject }

// Unsubscribe ends the subscription at both servers, and discards the messages that wait. It does not wait for a running
// handler. Its errors are those of nats.Subscription.Unsubscribe.
func (s *Subscription) Unsubscribe() error { return s.own.sub.Unsubscribe() }

// Drain ends the subscription after the messages that have arrived are handled. It returns at once: see Done. nc.Drain
// does the same for all subscriptions, and waits for their handlers before it closes the connection.
func (s *Subscription) Drain() error { return s.own.sub.Drain() }

// Done returns a channel that is closed when the subscription has ended, and its handler has returned for the last time.
func (s *Subscription) Done() <-chan struct{} { return s.done }

// IsValid reports whether the subscription may still deliver messages.
func (s *Subscription) IsValid() bool { return s.own.sub.IsValid() }

// IsProtected reports whether the subscription would miss nothing if one server failed now. That begins about half a
// second after Subscribe. [Status] has the reason if a subscription is not protected.
func (s *Subscription) IsProtected() bool { return s.isProtected.Load() && s.IsValid() }

// Dropped returns the number of messages that were dropped because the program was too slow.
func (s *Subscription) Dropped() int64 {
	if s.isPlain() {
		n, _ := s.own.sub.Dropped() // -1 after the end
		return int64(max(n, 0))
	}
	return int64(s.own.droppedCount())
}

// Pending returns the number of messages that the handler has not finished, and the bytes of their payloads and headers.
// For a channel both are 0.
func (s *Subscription) Pending() (messages, bytes int) {
	messages, bytes, err := s.own.sub.Pending()
	if err != nil || s.hasChannel {
		return 0, 0
	}
	return messages, bytes
}

// SetPendingLimits sets the limits of Pending. A negative value means no limit. As in nats.go, the error is
// nats.ErrInvalidArg for a limit of 0, and nats.ErrTypeSubscription for a channel.
func (s *Subscription) SetPendingLimits(messages, bytes int) error {
	switch {
	case s.hasChannel:
		return fmt.Errorf("guard: set pending limits: the limit of a channel is its capacity: %w", nats.ErrTypeSubscription)
	case messages == 0 || bytes == 0:
		return fmt.Errorf("guard: set pending limits: a limit is 0; use -1 for no limit: %w", nats.ErrInvalidArg)
	case s.isPlain():
		return s.own.sub.SetPendingLimits(messages, bytes)
	}
	s.queue.setLimits(messages, bytes)
	s.merger.do(s.merged.limitInputs)
	return nil
}
