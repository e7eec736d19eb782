package brokertest

import (
	"context"
	"crypto/tls"
	"crypto/x509"
	"net"
	"runtime"
	"sync"
	"testing"
	"time"

	"vigil/internal/testkit/embedded"
	"vigil/internal/testkit/faultproxy"
)

// Broker is a broker for one test. Its fault methods, such as Crash, affect all clients. The same
// methods of [Broker.Client] and [Broker.Conn] affect only one.
//
// Methods that take a testing.TB stop the test with Fatal if they fail, so call them from the
// goroutine of the test. All methods may be called concurrently.
type Broker struct {
	faults
	ca     *x509.Certificate // nil without TLS
	bubble bool              // the test is a testing/synctest bubble: no sockets, and virtual time
	stop   func()            // the clean-up; further calls do nothing
}

// Target is one client or one connection. Its fault methods, such as Crash, affect no others. They
// may be called concurrently.
type Target struct{ faults }

// Start starts Vigil's broker on a free port of 127.0.0.1, and stops it at the end of the test.
// Pass at most one Config.
//
// If the test fails, the Broker logs the latest events, and the name of a file with all events.
//
// In a testing/synctest bubble the broker has no port: connect clients with
// [Broker.InProcessConn] or [Broker.Dial].
func Start(t testing.TB, cfg ...Config) *Broker {
	t.Helper()
	c := first(cfg)
	if !c.TLS {
		c.Broker.TLS = nil
	}
	if c.JetStream {
		c.Broker = embedded.WithStreams(c.Broker, t.TempDir())
	}
	newServe := func(certificate *tls.Config) func(Backend, *faultproxy.ClientConn) error {
		if certificate != nil {
			c.Broker.TLS = embedded.WithCertificate(c.Broker.TLS, certificate)
		}
		return embedded.Serve
	}
	return start(t, c, func(addr net.Addr) (Backend, error) { return embedded.Start(c.Broker, c.login(), addr) }, newServe)
}

// StartBackend is like Start, but runs a broker of another kind. begin must start this broker; it is
// called once at the start, and again by each Restart. addr is the address that clients connect to.
// The broker itself must check the login of the Config. Pass at most one Config.
func StartBackend(t testing.TB, begin func(addr net.Addr) (Backend, error), cfg ...Config) *Broker {
	t.Helper()
	return start(t, first(cfg), begin, func(certificate *tls.Config) func(Backend, *faultproxy.ClientConn) error {
		if certificate == nil {
			return nil // the proxy connects clients with Backend.InProcessConn
		}
		return embedded.Secured(certificate)
	})
}

// first returns the optional argument cfg, or the zero Config.
func first(cfg []Config) (c Config) {
	if len(cfg) > 0 {
		c = cfg[0]
	}
	return c
}

// start starts a broker with begin, and the proxy in front of it. newServe returns the proxy's
// Config.Serve: the function that passes clients to the broker. Its argument has the broker's
// certificate, or is nil without TLS.
func start(t testing.TB, cfg Config, begin func(net.Addr) (Backend, error), newServe func(certificate *tls.Config) func(Backend, *faultproxy.ClientConn) error) *Broker {
	t.Helper()
	b := &Broker{bubble: inBubble(t)}
	fc := faultproxy.Config{
		StartBroker: begin,
		InMemory:    b.bubble,
		Login:       cfg.login(),
		DropPackets: cfg.DropPackets,
		TLS:         cfg.TLS,
	}
	var certificate *tls.Config
	if cfg.TLS {
		var err error
		if b.ca, certificate, err = embedded.NewCertificate(); err != nil {
			t.Fatalf("brokertest: make a certificate: %v", err)
		}
	}
	fc.Serve = newServe(certificate)
	p, err := faultproxy.Start(fc)
	if err != nil {
		t.Fatalf("brokertest: start: %v", err)
	}
	b.faults.proxy = p
	if b.bubble {
		emptyPools()
	}
	b.stop = sync.OnceFunc(func() {
		if b.bubble {
			defer emptyPools()
		}
		if t.Failed() {
			b.report(t)
		}
		if err := p.Close(); err != nil {
			t.Errorf("brokertest: stop: %v", err)
		}
	})
	t.Cleanup(b.stop)
	return b
}

// inBubble reports whether t is in a testing/synctest bubble. There, sockets cannot be used. Package
// testing has no function for this, so inBubble calls T.Deadline, which panics in a bubble.
func inBubble(t testing.TB) (in bool) {
	timed, ok := t.(interface{ Deadline() (time.Time, bool) })
	if !ok {
		return false
	}
	defer func() { in = recover() != nil }()
	timed.Deadline()
	return false
}

// emptyPools empties every sync.Pool. nats.go keeps timers in a pool, and a timer must not be used
// outside of the bubble in which it was created. A pool is empty after two garbage collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

// URL returns the address that clients connect to, such as nats://127.0.0.1:4222, or tls://… with
// Config.TLS. It stays the same after a Restart.
func (b *Broker) URL() string { return b.proxy.URL() }

// Backend returns the running broker, as the begin function of [StartBackend] returned it. Use it to
// call methods of its own type. Backend returns nil while the broker is down, and another broker after
// a Restart.
func (b *Broker) Backend() Backend { return b.proxy.Backend() }

// CA returns the certificate of the authority that clients must trust: add it to their RootCAs. It
// returns nil without Config.TLS.
func (b *Broker) CA() *x509.Certificate { return b.ca }

// InProcessConn returns a connection for a client in this process, without a socket. For nats.go, use
// the option nats.InProcessServer(b), which calls it. All faults affect the connection, but
// Config.DropPackets has no effect on it.
func (b *Broker) InProcessConn() (net.Conn, error) { return b.proxy.InProcessConn() }

// Dial does the same as InProcessConn, for Vigil's clients: set Dial of their subscriber.Config or
// publisher.Config to b.Dial. The arguments are ignored.
func (b *Broker) Dial(context.Context, string, string) (net.Conn, error) {
	return b.proxy.InProcessConn()
}

// Client selects the client with this connection name for faults. If name is "", it selects all clients
// without a name. The client need not be connected yet. Lasting faults, such as Latency, stay in
// effect when the client connects again.
func (b *Broker) Client(name string) *Target {
	return &Target{faults{proxy: b.proxy, scope: faultproxy.Named(name)}}
}

// Conn selects a single connection for faults. id is the client_id in its INFO, which GetClientID
// returns in nats.go.
func (b *Broker) Conn(id uint64) *Target {
	return &Target{faults{proxy: b.proxy, scope: faultproxy.Numbered(id)}}
}

// Restart starts a new broker at the same address. It resets the connections of the old one (RST), as
// a machine does after a reboot. If the old broker is still running, it is killed first.
//
// Restart ends all faults of the broker, but not those of single clients.
func (b *Broker) Restart(t testing.TB) {
	t.Helper()
	if err := b.proxy.Restart(); err != nil {
		t.Fatalf("brokertest: %v", err)
	}
}

// LameDuck stops the broker in lame duck mode: the broker announces to the clients that it will stop,
// and then closes their connections one by one. New connections are refused until Restart. LameDuck
// returns at once, and the broker stops later.
func (b *Broker) LameDuck(t testing.TB) {
	t.Helper()
	check(t, b.proxy.LameDuck())
}

// RefuseConnects refuses new connections until Heal. Existing connections are not affected.
func (b *Broker) RefuseConnects(t testing.TB) {
	t.Helper()
	check(t, b.proxy.Refuse())
}

// AcceptAndSayNothing accepts new connections, but sends nothing on them until Heal, not even the
// INFO with which the protocol begins. Existing connections are not affected.
func (b *Broker) AcceptAndSayNothing(t testing.TB) {
	t.Helper()
	check(t, b.proxy.Silence())
}

// Transcript returns the operations, such as SUB and PING, that were sent on the connections of the
// client with this name. If client is "", it returns those of all clients. A line begins with > if the
// client sent it, and with < if the broker did. Passwords, tokens and signatures are left out.
//
// Transcript contains the last 32 connections. For each one, it has the first 32 and the last 224
// operations.
func (b *Broker) Transcript(client string) string { return b.proxy.Transcript(client) }

// Timeline returns all events, one per line: faults, connections, subscriptions and PINGs. The last
// lines show how long each connected client has been silent. In a cluster, it has the events of all servers.
func (b *Broker) Timeline() string { return b.proxy.Timeline() }
