package guard

import (
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"
)

var errNoGuard = errors.New("guard: subscribe: the connection has no guard; pass guard.Option to nats.Connect as the last option")

// Subscribe is nc.Subscribe at two servers of a cluster. If one of them fails, handler still gets each message once, and
// in the order of its publisher. nc must have been connected with [Option].
//
// The calls of handler do not overlap. Up to 500,000 messages or 64 MiB wait for it. Beyond that, messages are dropped,
// and the connection's error handler gets nats.ErrSlowConsumer. Msg.Respond uses a connection that answers. End the
// subscription with the methods of the result, not with those of Msg.Sub.
//
// After a failover, Msg.Respond may use the second connection: Drain waits for these replies, and nc.Flush does not. The
// function of nc.Barrier may run only after the subscription has ended.
//
// Without a second server, or with nats.NoEcho, the subscription works, but is not protected. Errors of nats.go are
// returned unchanged.
func Subscribe(nc *nats.Conn, subject string, handler nats.MsgHandler) (*Subscription, error) {
	if handler == nil {
		return nil, nats.ErrBadSubscription
	}
	s := &Subscription{nc: nc, subject: subject, queue: newMessageQueue()}
	if err := s.start(); err != nil {
		return nil, err
	}
	// Owned by the subscription. Ends after it, when the handler has returned.
	go s.callHandler(handler)
	return s, nil
}

// ChanSubscribe is [Subscribe] for a channel. As with nc.ChanSubscribe, a message is dropped if ch is full. The messages
// of the first 50 ms after a failure arrive at once, so ch needs space for them. Nothing is sent to ch after Unsubscribe
// or nc.Close has returned, and ch is never closed.
func ChanSubscribe(nc *nats.Conn, subject string, ch chan *nats.Msg) (*Subscription, error) {
	if ch == nil {
		return nil, nats.ErrBadSubscription
	}
	s := &Subscription{nc: nc, subject: subject, ch: ch}
	if err := s.start(); err != nil {
		return nil, err
	}
	return s, nil
}

// Subscription is the result of [Subscribe] and [ChanSubscribe]. Its methods are safe for concurrent use. A handler may
// call them.
type Subscription struct {
	// Fixed after start.
	nc      *nats.Conn
	subject string
	merger  *merger
	own     *nats.Subscription // on the program's connection; its end is the end of the input
	anchor  *nats.Subscription // delays nc.Drain until the handler is done; nil for a channel
	queue   *messageQueue      // nil for a channel
	ch      chan *nats.Msg     // nil for a handler
	done    chan struct{}

	replyVia    atomic.Pointer[nats.Subscription] // for Msg.Sub, which selects the connection of Msg.Respond
	replyConn   atomic.Pointer[nats.Conn]         // the last extra connection that replyVia has selected, or nil
	isStopped   atomic.Bool                       // waiting messages are discarded
	hasEnded    atomic.Bool                       // no more messages arrive
	isProtected atomic.Bool
	dropped     atomic.Int64
}

// start subscribes on the program's connection.
func (s *Subscription) start() (err error) {
	g := guardOf(s.nc)
	if g == nil {
		return errNoGuard
	}
	s.done = make(chan struct{})
	if s.queue != nil {
		if s.anchor, err = subscribeAnchor(s.nc, s.subject, s.done); err != nil {
			return err
		}
	}
	m := g.acquireMerger(s.nc)
	s.merger = m
	m.subscribing.Add(1)
	s.own, err = s.nc.ChanSubscribe(s.subject, m.input)
	if err != nil {
		m.do(m.subscribed)
		s.finish()
		return err
	}
	m.do(func() { m.add(s) })
	endInput := func(string) { m.do(func() { m.endInput(s) }) }
	s.own.SetClosedHandler(endInput)
	if !s.own.IsValid() { // it has ended before it had the handler
		endInput(s.subject)
	}
	return nil
}

// subscribeAnchor returns a subscription for one message, whose handler waits until done is closed. nc.Drain waits only
// for handlers that nats.go has called. Without an anchor, it would close the connection while messages are in our queue.
func subscribeAnchor(nc *nats.Conn, subject string, done <-chan struct{}) (*nats.Subscription, error) {
	for {
		anchor, err := nc.Subscribe(subject, func(*nats.Msg) { <-done })
		if err == nil {
			err = anchor.AutoUnsubscribe(1)
		}
		if err != nil || anchor.IsValid() { // AutoUnsubscribe ends it if the message has arrived already
			return anchor, err
		}
	}
}

// offer passes a message on without waiting. It reports whether there was space. Only the merger calls it.
func (s *Subscription) offer(msg *nats.Msg) bool {
	switch {
	case s.isStopped.Load():
		return true
	case s.queue != nil:
		return s.queue.add(msg)
	}
	msg.Sub = s.replyVia.Load()
	select {
	case s.ch <- msg:
		return true
	default:
		return false
	}
}

// callHandler calls handler for each message, until the subscription has ended.
func (s *Subscription) callHandler(handler nats.MsgHandler) {
	defer s.finish()
	for batch := s.queue.take(nil); len(batch) > 0; batch = s.queue.take(batch) {
		for i, msg := range batch {
			size := len(msg.Data)
			msg.Sub, batch[i] = s.replyVia.Load(), nil
			if !s.discards() {
				handler(msg)
			}
			s.queue.handled(size)
		}
	}
}

// discards reports whether the program has ended the subscription or its connection without a drain.
func (s *Subscription) discards() bool {
	return s.isStopped.Load() || s.hasEnded.Load() && s.nc.IsClosed()
}

// finish is called once, after the last message.
func (s *Subscription) finish() {
	if extra := s.replyConn.Load(); extra != nil {
		_ = extra.FlushTimeout(time.Second) // the program may exit right after a drain
	}
	s.merger.do(func() { s.merger.remove(s) })
	close(s.done)
	if s.anchor != nil {
		_ = s.anchor.Unsubscribe() // it may have ended already
	}
}

// Subject returns the subject of the subscription.
func (s *Subscription) Subject() string { return s.subject }

// Unsubscribe ends the subscription at both servers, and discards the messages that wait. It does not wait for a running
// handler. Its errors are those of nats.Subscription.Unsubscribe.
func (s *Subscription) Unsubscribe() error {
	if s.nc.IsDraining() {
		return nats.ErrConnectionDraining
	}
	isDraining := s.hasEnded.Load() && s.IsValid()
	s.isStopped.Store(true)
	if isDraining {
		return nil
	}
	return s.own.Unsubscribe()
}

// Drain ends the subscription after the messages that have arrived are handled. It returns at once: see Done. nc.Drain
// does the same for all subscriptions, and waits for their handlers before it closes the connection. It cannot wait for a
// subscription whose messages have all come on the second connection: to be sure, call Drain and wait for Done first.
func (s *Subscription) Drain() error { return s.own.Drain() }

// Done returns a channel that is closed when the subscription has ended, and its handler has returned for the last time.
func (s *Subscription) Done() <-chan struct{} { return s.done }

// IsValid reports whether the subscription may still deliver messages.
func (s *Subscription) IsValid() bool {
	select {
	case <-s.done:
		return false
	default:
		return !s.discards()
	}
}

// IsProtected reports whether the subscription would miss nothing if one server failed now. That begins about half a
// second after Subscribe. [Status] has the reason if a subscription is not protected.
func (s *Subscription) IsProtected() bool { return s.isProtected.Load() }

// Dropped returns the number of messages that were dropped because the program was too slow.
func (s *Subscription) Dropped() int64 {
	unmerged, _ := s.own.Dropped() // negative after the end
	return s.dropped.Load() + int64(max(unmerged, 0))
}

// Pending returns the number of messages that the handler has not finished, and the bytes of their payloads. For a channel
// both are 0.
func (s *Subscription) Pending() (messages, bytes int) {
	if s.queue == nil {
		return 0, 0
	}
	return int(s.queue.messages.Load()), int(s.queue.bytes.Load())
}

// SetPendingLimits sets the limits of Pending. A negative value means no limit. As in nats.go, the error is
// nats.ErrInvalidArg for a limit of 0, and nats.ErrTypeSubscription for a channel.
func (s *Subscription) SetPendingLimits(messages, bytes int) error {
	switch {
	case s.queue == nil:
		return fmt.Errorf("guard: set pending limits: the limit of a channel is its capacity: %w", nats.ErrTypeSubscription)
	case messages == 0 || bytes == 0:
		return fmt.Errorf("guard: set pending limits: a limit is 0; use -1 for no limit: %w", nats.ErrInvalidArg)
	}
	s.queue.setLimits(messages, bytes)
	return nil
}
