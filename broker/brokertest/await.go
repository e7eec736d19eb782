package brokertest

import (
	"context"
	"testing"
	"time"

	"vigil/internal/testkit/faultproxy"
)

const (
	// reportMargin is the time between the end of a wait and the test's deadline. The test needs it
	// to log why the wait failed.
	reportMargin = 2 * time.Second
	// defaultTimeout is the timeout of waits in benchmarks, and in tests without a deadline.
	defaultTimeout = 30 * time.Second
	// bubbleTimeout is the timeout of waits in a testing/synctest bubble. It is virtual time, and
	// longer than any client needs with its defaults.
	bubbleTimeout = time.Hour
)

// Bound is an option of the Await methods: [Within] sets a timeout, and [By] selects the clients to
// wait for.
type Bound func(*wait)

// wait has the values of the Bounds.
type wait struct {
	within time.Duration // 0 means until the test's deadline
	client string        // "" means any client
}

func newWait(bounds []Bound) (w wait) {
	for _, bound := range bounds {
		bound(&w)
	}
	return w
}

// Within sets the timeout of a wait. The default is 2 s before the deadline of the test (go test
// -timeout), or 30 s if there is no deadline. In a testing/synctest bubble the default is 1 h of
// virtual time.
//
// For AwaitStale, d also counts from the fault that affected a client: the wait fails if the client has needed
// longer, even if the test calls it later. The same holds for AwaitReconnect of a server that is still down,
// whose clients move to other servers of a cluster.
func Within(d time.Duration) Bound { return func(w *wait) { w.within = d } }

// By makes a wait consider only the clients with this connection name.
func By(name string) Bound { return func(w *wait) { w.client = name } }

// waitContext returns a context with the timeout of a wait, and the name of the client to wait for; ""
// means any client.
func (b *Broker) waitContext(t testing.TB, bounds []Bound) (ctx context.Context, cancel context.CancelFunc, client string) {
	w := newWait(bounds)
	if w.within <= 0 {
		w.within = b.untilDeadline(t)
	}
	ctx, cancel = faultproxy.WithTimeout(context.Background(), w.within)
	return ctx, cancel, w.client
}

// untilDeadline returns the default timeout of a wait that begins now.
func (b *Broker) untilDeadline(t testing.TB) time.Duration {
	if b.bubble {
		return bubbleTimeout
	}
	if timed, ok := t.(interface{ Deadline() (time.Time, bool) }); ok {
		if deadline, ok := timed.Deadline(); ok {
			return max(time.Until(deadline)-reportMargin, 0)
		}
	}
	return defaultTimeout
}

// AwaitConnect waits until a client is connected, and returns its connection. If a client is
// already connected, AwaitConnect returns at once. In a cluster, it prefers a connection to this server.
func (b *Broker) AwaitConnect(t testing.TB, bounds ...Bound) *Target {
	t.Helper()
	ctx, cancel, name := b.waitContext(t, bounds)
	defer cancel()
	found, err := b.proxy.AwaitConnect(ctx, name)
	check(t, err)
	return &Target{faults{proxy: found.Proxy, scope: faultproxy.Numbered(found.ClientID)}}
}

// AwaitSubscribers waits until at least n subscriptions that match subject are in effect. Messages
// that are published after AwaitSubscribers has returned reach them. subject may have wildcards: a
// subscription then counts only if it receives all messages that subject matches. For example,
// orders.> counts for orders.*, but orders.new does not.
//
// A subscription that the broker has refused does not count. But the kit does not know accounts, nor a deny
// rule for a part of a wildcard subscription. In a cluster, the subscriptions at all servers count, and
// AwaitSubscribers returns when every running server knows them.
//
// A connection that reads a stream counts as one subscription, from its first pull request until it is closed or
// its broker crashes. One filter of the consumer must cover subject, or the consumer must have none. It does not
// count if the broker has refused the request, or if the stream stores no message to subject. After status 503,
// as for a lost consumer, it counts again when a later request is accepted. AwaitSubscribers waits for that status
// until 50 ms after a first request, or 10 ns in virtual time. Push consumers do not count.
//
// The kit takes the filters, and the subjects of streams, from the answers of the JetStream API to any of its
// clients. So one client must have created the consumer or looked it up, as client libraries do. The kit
// does not distinguish streams that have the same name in different accounts or domains.
func (b *Broker) AwaitSubscribers(t testing.TB, subject string, n int, bounds ...Bound) {
	t.Helper()
	ctx, cancel, name := b.waitContext(t, bounds)
	defer cancel()
	check(t, b.proxy.AwaitSubscribers(ctx, subject, n, name))
}

// AwaitReconnect waits until all clients that lost their connections by a fault are connected again.
// Each one must use the same name, and have the same subscriptions and queue groups as before. In a
// cluster, it may use any server. AwaitReconnect returns the times of the slowest client.
//
// Vigil's clients and the guard report when they use a connection, so a login on an unused one does not count. A move
// from a silent server can thus take the client's PausedWait. The status can still be "reconnecting" if the new connection
// has already received messages, or is a subscriber's second one. There are no reports through a relay, or from a guard in
// another process that begins with TLS.
//
// Inboxes for replies are ignored. These are subjects that begin with _INBOX. If a client has sent a request with
// the reply subject PREFIX.RANDOM or PREFIX.RANDOM.TOKEN, they are also that subject, and PREFIX.RANDOM and
// PREFIX.RANDOM.* with any random token.
//
// So AwaitReconnect does not wait for the pull requests of a client that reads a stream. AwaitSubscribers does.
//
// AwaitReconnect also waits for clients that have not reconnected after an earlier fault. If your test has stopped
// such a client, wait for the others by their names: see [By]. The same holds for a client that closed just before
// the fault, because the broker may not have read its FIN yet.
//
// After Freeze and BlackHole, a client may still have its old connection. It then counts as connected
// again when the fault has ended and all data that was held back has arrived. But the client may be
// about to close this connection, because it has just detected the fault. To avoid this case, end the
// fault long before clients can detect it, or call AwaitStale first.
func (b *Broker) AwaitReconnect(t testing.TB, bounds ...Bound) Reconnect {
	t.Helper()
	ctx, cancel, name := b.waitContext(t, bounds)
	defer cancel()
	r, err := b.proxy.AwaitReconnect(ctx, name, newWait(bounds).within)
	check(t, err)
	return r
}

// AwaitIdle waits until the broker and all clients have been idle for the duration quiet: no message
// was sent, and no client has connected or disconnected. PING and PONG are ignored. [By] has no effect.
//
// Durable and Workers send a message at least every second if their consumer has an inactive_threshold.
func (b *Broker) AwaitIdle(t testing.TB, quiet time.Duration, bounds ...Bound) {
	t.Helper()
	ctx, cancel, _ := b.waitContext(t, bounds)
	defer cancel()
	check(t, b.proxy.AwaitIdle(ctx, quiet))
}

// AwaitStale waits until all clients have detected that the broker is silent, after Crash, Freeze or
// BlackHole. A client has detected it when it has closed its old connection, or when it has connected
// again and keeps the old connection open. It is also enough if the broker has closed the old
// connection with 'Stale Connection'.
//
// Vigil's clients, the guard and the proxy report a stale connection to the test broker, so each of them has its own
// detection time. That does not work through a relay, or for a guard in another process that begins with TLS.
// AwaitStale returns 50 ms after the last report, so that OnEvent can run. The client may still have its old
// connection then: use AwaitReconnect to wait for a move to another server.
//
// Without a report, a silent broker cannot see which client dials it. So start no other client between the fault and
// AwaitStale. A dial counts only for a client whose PING has got no PONG. If several clients have lost their
// connections, dials count only for Vigil's subscribers and publishers, and by their number. So behind a relay,
// several guarded connections need a short nats.PingInterval, which makes the guard close them.
//
// AwaitStale fails at once if the clients cannot detect the fault: no client was connected, or Kill,
// Reset or Restart has closed the connections.
//
// You can also call AwaitStale without a fault. It then waits until the broker has closed at least one
// connection with 'Stale Connection'.
//
// With Config.DropPackets, AwaitStale needs a report: the test broker cannot see that a client
// closes its connection.
func (b *Broker) AwaitStale(t testing.TB, bounds ...Bound) {
	t.Helper()
	ctx, cancel, name := b.waitContext(t, bounds)
	defer cancel()
	check(t, b.proxy.AwaitStale(ctx, name, newWait(bounds).within))
}
