//go:build slow

package twoservers_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
)

// guarded is a program with nats.go and guard.Subscribe. Its handler records numbers, and answers requests.
type guarded struct {
	cluster *cluster
	nc      *nats.Conn
	sub     *guard.Subscription
	events  eventlog.Log

	mu      sync.Mutex
	numbers []int
}

func (c *cluster) connectGuarded(options ...nats.Option) *guarded {
	c.t.Helper()
	g := &guarded{cluster: c}
	own := []nats.Option{nats.Name(clientName), nats.Timeout(testenv.Patience), nats.DontRandomize(), nats.ReconnectWait(10 * time.Millisecond), nats.MaxReconnects(-1)}
	g.nc = testenv.MustGet[*nats.Conn](c.t)(nats.Connect(c.urls(), slices.Concat(own, c.login, options, []nats.Option{guard.Option(guard.Config{OnEvent: g.events.Add})})...))
	c.t.Cleanup(g.nc.Close)
	g.sub = testenv.MustGet[*guard.Subscription](c.t)(guard.Subscribe(g.nc, "numbers", func(m *nats.Msg) {
		if m.Reply != "" {
			_ = m.Respond(m.Data) // the test awaits the reply
			return
		}
		n, _ := strconv.Atoi(string(m.Data))
		g.mu.Lock()
		defer g.mu.Unlock()
		g.numbers = append(g.numbers, n)
	}))
	return g
}

// awaitProtected returns the servers of the program's connection and of the extra one.
func (g *guarded) awaitProtected() (own, extra *brokertest.Broker) {
	g.cluster.t.Helper()
	var s connection.Status
	testenv.Eventually(g.cluster.t, "the protection", func() bool {
		s = guard.Status(g.nc)
		return s.Protection == connection.Protected && s.State == connection.StateConnected && s.Server != s.SecondLine && g.sub.IsProtected()
	})
	at := func(url string) *brokertest.Broker {
		i := slices.IndexFunc(g.cluster.brokers, func(b *brokertest.Broker) bool { return b.URL()[len(b.URL())-6:] == url[len(url)-6:] }) // the port
		return g.cluster.brokers[i]
	}
	return at(s.Server), at(s.SecondLine)
}

// feed publishes numbers at a server. wantAll ends that, and checks that each has arrived once and in order.
func (g *guarded) feed(at *brokertest.Broker) (wantAll func()) {
	t, nc := g.cluster.t, g.cluster.direct(at)
	testenv.Eventually(t, "the subscription at the publisher's server", func() bool {
		_, err := nc.Request("numbers", nil, time.Second)
		return err == nil
	})
	var isStopped atomic.Bool
	var running sync.WaitGroup
	var sent []int
	running.Go(func() {
		for ; !isStopped.Load() && t.Context().Err() == nil; time.Sleep(5 * time.Millisecond) { // paces the load
			m := &nats.Msg{Subject: "numbers", Data: []byte(strconv.Itoa(len(sent))), Header: nats.Header{"A": {"1", "2"}, "B": {"3"}}}
			_ = nc.PublishMsg(m) // a failure shows as a missing number
			sent = append(sent, len(sent))
		}
	})
	return func() {
		t.Helper()
		isStopped.Store(true)
		running.Wait()
		testenv.MustGet[*nats.Msg](t)(nc.Request("numbers", nil, testenv.Patience))
		g.mu.Lock()
		defer g.mu.Unlock()
		if !slices.Equal(g.numbers, sent) {
			t.Errorf("got %v, want 0 to %d\n%s", g.numbers, len(sent)-1, &g.events)
		}
	}
}

// The second failure hits the extra connection while it is the main line.
func TestGuardMissesNothing(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 4, natstest.Config{TLS: true, User: "app", Password: "secret"})
	roots := x509.NewCertPool()
	for _, b := range c.brokers {
		roots.AddCert(b.CA())
	}
	c.login = []nats.Option{nats.UserInfo("app", "secret")}
	var connects, closes atomic.Int64
	g := c.connectGuarded(nats.Secure(&tls.Config{RootCAs: roots}),
		nats.ConnectHandler(func(*nats.Conn) { connects.Add(1) }), nats.ClosedHandler(func(*nats.Conn) { closes.Add(1) }))
	own, _ := g.awaitProtected()
	wantAll := g.feed(c.brokers[3])
	requester := c.direct(c.brokers[3])

	own.Crash(t)
	testenv.MustGet[*nats.Msg](t)(requester.Request("numbers", nil, testenv.Patience))
	g.events.Nth(t, connection.EventResumed, 1)
	own, extra := g.awaitProtected()
	if extra == c.brokers[3] {
		extra = own
	}
	before := len(g.events.All(connection.EventProtected))
	extra.Kill(t)
	g.events.Nth(t, connection.EventProtected, before+1)
	wantAll()
	if connects.Load() != 1 || closes.Load() != 0 {
		t.Errorf("the program's handlers got %d connects and %d closes, want 1 and 0", connects.Load(), closes.Load())
	}
}

// The program's server is gone, and then the second one pauses. Only the extra connection can still
// bring the messages of that time.
func TestGuardKeepsItsLastLine(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, natstest.Config{})
	g := c.connectGuarded()
	own, extra := g.awaitProtected()
	wantAll := g.feed(extra)
	var witness eventlog.Log
	slower := guard.Config{Heartbeat: heartbeat.Within(3 * time.Second), OnEvent: witness.Add}
	t.Cleanup(testenv.MustGet[*nats.Conn](t)(nats.Connect(extra.URL(), nats.Timeout(testenv.Patience), guard.Option(slower))).Close)

	extra.RefuseConnects(t)
	own.Crash(t)
	g.events.Nth(t, connection.EventLost, 1)
	extra.Freeze(t)
	witness.Nth(t, connection.EventLost, 1) // so the extra connection is stale, too
	extra.Thaw(t)
	witness.Nth(t, connection.EventResumed, 1)
	extra.Heal(t)
	g.events.Nth(t, connection.EventResumed, 1)
	wantAll()
}

func TestGuardClosesExtraConnection(t *testing.T) {
	t.Parallel()
	for name, end := range map[string]func(*guarded) error{
		"Unsubscribe": func(g *guarded) error { return g.sub.Unsubscribe() },
		"Drain":       func(g *guarded) error { return g.sub.Drain() },
		"nc.Drain":    func(g *guarded) error { return g.nc.Drain() },
		"nc.Close":    func(g *guarded) error { g.nc.Close(); return nil },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c := startCluster(t, 2, natstest.Config{})
			g := c.connectGuarded()
			other := testenv.MustGet[*guard.Subscription](t)(guard.ChanSubscribe(g.nc, "other", make(chan *nats.Msg)))
			_, extra := g.awaitProtected()
			if got := c.subjects(extra); len(c.connections(extra)) != 1 || !slices.Equal(got, []string{"numbers", "other"}) {
				t.Errorf("the second server has %v, want both subjects on one connection", got)
			}
			testenv.Must(t, other.Unsubscribe())
			testenv.Must(t, end(g))
			testenv.Eventually(t, "the end of the extra connection", func() bool {
				return len(c.connections(extra)) == 0 && guard.Status(g.nc).Protection == connection.ProtectionOff
			})
		})
	}
}

func TestGuardKeepsNoEcho(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, natstest.Config{})
	g := c.connectGuarded(nats.NoEcho())
	wantAll := g.feed(c.brokers[1])
	testenv.Must(t, g.nc.Publish("numbers", []byte("-1")))
	testenv.Must(t, g.nc.Flush())
	g.events.Nth(t, connection.EventUnprotected, 1)
	wantAll()
	if n := len(c.connections(c.brokers[1])); n != 0 {
		t.Errorf("%d connections to the second server", n)
	}
}

func TestGuardReportsRefusal(t *testing.T) {
	t.Parallel()
	c := startCluster(t, 2, natstest.Config{Server: func(o *server.Options) {
		user := &server.User{Username: "app", Password: "secret"}
		if o.ServerName == "server-2" {
			user.Permissions = &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"numbers"}}}
		}
		o.Username, o.Password, o.Users = "", "", []*server.User{user}
	}, User: "app", Password: "secret"})
	c.login = []nats.Option{nats.UserInfo("app", "secret")}
	g := c.connectGuarded(nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { t.Errorf("the program got %v", err) }))
	testenv.Eventually(t, "the refusal", func() bool { return errors.Is(guard.Status(g.nc).ProtectionErr, nats.ErrPermissionViolation) })
	g.feed(c.brokers[0])()
}
