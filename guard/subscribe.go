package guard

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/twolines"
	"vigil/internal/failover/lines"
	"vigil/internal/failover/liveness"
	"vigil/internal/failover/merge"
)

// Subscription is the result of [Subscribe] and [ChanSubscribe]. Its methods are safe for
// concurrent use. A handler may call them.
type Subscription struct {
	// Fixed after construction.
	subject    string
	hasChannel bool
	own        *nats.Subscription     // on the program's connection
	merged     *twolines.Subscription // nil if the guard does not support this release of nats.go
	done       chan struct{}
}

// Subscribe is nc.Subscribe at two servers of a cluster. If one of them fails, handler still gets
// each message once, and in the order of its publisher. nc must have been connected with [Option].
//
// The calls of handler do not overlap. Up to 500,000 messages or 64 MiB wait for it. Beyond that,
// messages are dropped, and the connection's error handler gets nats.ErrSlowConsumer, with a
// nats.Subscription for Pending and Dropped. Set limits and end the subscription with the methods
// of the result, not with those of that subscription or of Msg.Sub. Its PendingLimits are 500,000
// messages and 64 MiB above yours. This call of the error handler can overlap with nats.go's other
// handlers.
//
// Msg.Respond works however late it is called. After a failover, it may use the second connection:
// Drain and nc.Barrier wait for these replies, and nc.Flush does not.
//
// Without a second server, with nats.NoEcho, or with a release of nats.go that the guard does not
// support, the subscription works, but is not protected. The first call in a process checks that
// release, which takes some milliseconds. Errors of nats.go are returned unchanged.
//
// If one server fails, the messages continue after a gap of about 50 ms. The price is twice the
// traffic. The events Protected, Unprotected and LinesDiffer, and Status.Protection, show whether the
// subscription has a second server now. Status.ProtectionErr has the reason if not.
//
// The deaf window of Resumed describes the connection's ordinary subscriptions. A LinesDiffer with
// a deaf window reports discarded messages, or a guess about equal ones. The guard moves nats.go
// away from a server that answers only with proof that both connections carry one flow of messages.
//
// # The second line
//
// All these subscriptions share one connection to the second server. It has the program's options,
// but none of its handlers.
//
//   - It is replaced after a reconnect because the new login may have other permissions.
//   - The guard closes it if a connection limit refuses the trial login or nats.go.
//   - It calls your functions for credentials, possibly while nats.go reconnects. It also calls
//     your dialer: give that a short timeout, because a reconnect waits for the call.
//   - If logins at an address are refused, or reach the program's own server, the wait there
//     doubles from 50 ms to 30 s.
//   - Each server sees one subscription. The second server does not deliver what the program's own
//     server refuses. An error for max_subscriptions names no subject, so each new subscription
//     then counts as refused until it gets a message.
//   - With allow_responses, only a connection that got a request can reply. So a replaced one stays
//     open for 5 s.
func Subscribe(nc *nats.Conn, subject string, handler nats.MsgHandler) (*Subscription, error) {
	if handler == nil {
		return nil, nats.ErrBadSubscription
	}
	return subscribe(nc, twolines.Request{Subject: subject, Handler: handler})
}

// ChanSubscribe is [Subscribe] for a channel. As with nc.ChanSubscribe, a message is dropped if ch
// is full. The messages of the first 50 ms after a failure arrive at once, so ch needs space for
// them. Nothing is sent to ch after Unsubscribe or nc.Close has returned, and ch is never closed.
// To wait until ch has the messages that have arrived, use nc.Barrier: nc.Flush is not enough.
func ChanSubscribe(nc *nats.Conn, subject string, ch chan *nats.Msg) (*Subscription, error) {
	if ch == nil {
		return nil, nats.ErrBadSubscription
	}
	return subscribe(nc, twolines.Request{Subject: subject, Chan: ch})
}

var errNoGuard = errors.New("guard: subscribe: the connection has no guard; " +
	"pass guard.Option to nats.Connect as the last option")

// checkRelease is a variable for tests.
var checkRelease = natsprivate.CheckWrites

// releaseError is the Status.ProtectionErr if checkRelease fails. Equal causes give equal values,
// and so only one event.
type releaseError struct{ cause error }

func (e releaseError) Error() string {
	return "the guard cannot subscribe at two servers with this release of nats.go: " +
		e.cause.Error() + "; update Vigil"
}

func subscribe(nc *nats.Conn, r twolines.Request) (_ *Subscription, err error) {
	g := guardOf(nc)
	if g == nil {
		return nil, errNoGuard
	}
	s := &Subscription{subject: r.Subject, hasChannel: r.Chan != nil, done: make(chan struct{})}
	r.Done = s.done
	if cause := checkRelease(); cause != nil {
		s.own, err = g.mergerFor(nc).SubscribePlain(r, releaseError{cause})
		if err != nil {
			return nil, err
		}
		return s, nil
	}
	g.rehookErrors(nc) // the server may refuse the subscription
	s.merged, err = g.mergerFor(nc).Subscribe(r)
	if err != nil {
		return nil, err
	}
	s.own = s.merged.Own()
	return s, nil
}

// mergerFor returns the connection's merger, and creates it at the first call.
func (g *guard) mergerFor(nc *nats.Conn) *twolines.Merger {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.merger.Load() == nil {
		g.merger.Store(twolines.NewMerger(mergerOwner{g}, nc, g.latest))
	}
	return g.merger.Load()
}

// Subject returns the subject of the subscription.
func (s *Subscription) Subject() string { return s.subject }

// Unsubscribe ends the subscription at both servers, and discards the messages that wait. It does
// not wait for a running handler. Its errors are those of nats.Subscription.Unsubscribe.
func (s *Subscription) Unsubscribe() error { return s.own.Unsubscribe() }

// Drain ends the subscription after the messages that have arrived are handled. It returns at once:
// see Done. nc.Drain does the same for all subscriptions, and waits for their handlers before it
// closes the connection.
func (s *Subscription) Drain() error { return s.own.Drain() }

// Done returns a channel that is closed when the subscription has ended, and its handler has
// returned for the last time.
func (s *Subscription) Done() <-chan struct{} { return s.done }

// IsValid reports whether the subscription may still deliver messages.
func (s *Subscription) IsValid() bool { return s.own.IsValid() }

// IsProtected reports whether the subscription would miss nothing if one server failed now. That
// begins about half a second after Subscribe. [Status] has the reason if a subscription is not
// protected.
func (s *Subscription) IsProtected() bool {
	return s.merged != nil && s.merged.IsProtected() && s.IsValid()
}

// Dropped returns the number of messages that were dropped because the program was too slow.
func (s *Subscription) Dropped() int64 {
	n, _ := natsprivate.Dropped(s.own)
	return int64(n)
}

// Pending returns the number of messages that the handler has not finished, and the bytes of their
// payloads and headers. For a channel both are 0.
func (s *Subscription) Pending() (messages, bytes int) {
	messages, bytes, err := s.own.Pending()
	if err != nil || s.hasChannel {
		return 0, 0
	}
	return messages, bytes
}

// SetPendingLimits sets the limits of Pending. A negative value means no limit. As in nats.go, the
// error is nats.ErrInvalidArg for a limit of 0, and nats.ErrTypeSubscription for a channel.
func (s *Subscription) SetPendingLimits(messages, bytes int) error {
	switch {
	case s.hasChannel:
		return fmt.Errorf("guard: set pending limits: the limit of a channel is its capacity: %w",
			nats.ErrTypeSubscription)
	case messages == 0 || bytes == 0:
		return fmt.Errorf("guard: set pending limits: a limit is 0; use -1 for no limit: %w",
			nats.ErrInvalidArg)
	case s.merged == nil:
		return s.own.SetPendingLimits(messages, bytes)
	}
	s.merged.SetLimits(messages, bytes)
	return nil
}

// mergerOwner is a guard as a twolines.Owner. That interface describes the methods.
type mergerOwner struct{ *guard }

func (g mergerOwner) Tick()                         { g.tick() }
func (g mergerOwner) Done() <-chan struct{}         { return g.client.Done() }
func (g mergerOwner) OnSlow(sub *nats.Subscription) { g.drops.add(sub) }

func (g mergerOwner) Track(sub *nats.Subscription, handled func() int64) (untrack func()) {
	g.stalls.add(sub, handled)
	return func() { g.stalls.remove(sub) }
}

func (g mergerOwner) Servers(now time.Time) twolines.Servers {
	g.mu.Lock()
	defer g.mu.Unlock()
	return twolines.Servers{
		Own:        g.current.Server,
		IsStarting: g.isStartingLocked(),
		IsOwnKnown: g.known.id != "",
		Silent:     g.order.silent.Except("", now),
		SearchErr:  g.driver.spareRefusalLocked(),
		Obstacle:   g.obstacleLocked(),
	}
}

func (g mergerOwner) SetStatus(s twolines.Status, e *connection.Event) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.current.Protection = s.Protection
	g.current.ProtectionErr = s.ProtectionErr
	g.current.SecondLine = s.SecondLine
	switch {
	case e == nil, g.isClosedLocked():
	case g.isStartingLocked():
		g.deferred.protection = e
	default:
		g.events.emit(*e)
	}
}

func (g mergerOwner) OnCompared(sum merge.Summary, isWaiting bool) {
	g.step(lines.Event{Kind: lines.Compared, Summary: sum, IsWaiting: isWaiting})
}

var (
	// A server keeps a message away only from the connection that has sent it, and below TLS the
	// guard cannot read what the program publishes.
	errNoEcho = errors.New("with nats.NoEcho, a second server would send the program its own " +
		"messages; publish on another connection, or remove that option")
	errInProcess = fmt.Errorf("%w: nats.InProcessServer reaches only one server",
		connection.ErrNoSecondServer)
)

// obstacleLocked returns the reason why no spare connection can help, or nil.
func (g *guard) obstacleLocked() error {
	known := &g.known
	switch {
	case g.hooks.options.NoEcho:
		return errNoEcho
	case known.inUse == "": // too early to know; during a reconnect, the last server counts
		return nil
	case !liveness.MayHaveSecond(known.cluster, known.name, len(known.Servers)):
		return connection.ErrNoCluster
	case g.hooks.server != nil:
		return errInProcess
	}
	return nil
}
