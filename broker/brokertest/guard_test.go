//go:build slow

package brokertest_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/guard"
	"vigil/internal/programs/proxy"
	"vigil/internal/testsupport/testenv"
	"vigil/publisher"
)

// The guard and the proxy keep a stale connection for their PausedWait. They need real sockets for that.
func TestAwaitStaleDuringAPausedWait(t *testing.T) {
	t.Parallel()
	servers := map[string]func(*testing.T, brokertest.Config) *brokertest.Broker{
		"vigil": func(t *testing.T, c brokertest.Config) *brokertest.Broker { return brokertest.Start(t, c) },
		"nats-server": func(t *testing.T, c brokertest.Config) *brokertest.Broker {
			return natstest.Start(t, natstest.Config{Config: c})
		},
	}
	var tests sync.WaitGroup // they mostly wait, so -parallel need not limit them
	defer tests.Wait()
	for server, start := range servers {
		for kind, protect := range map[string]protection{"guard": withGuard, "proxy": withProxy} {
			for _, hasTLS := range []bool{false, true} {
				tests.Go(func() {
					t.Run(fmt.Sprintf("%s,%s,TLS=%t", server, kind, hasTLS), func(t *testing.T) {
						testPausedWait(t, start(t, brokertest.Config{TLS: hasTLS}), protect)
					})
				})
			}
		}
	}
}

func testPausedWait(t *testing.T, b *brokertest.Broker, protect protection) {
	var trust *tls.Config
	if b.CA() != nil {
		trust = &tls.Config{RootCAs: x509.NewCertPool()}
		trust.RootCAs.AddCert(b.CA())
	}
	open := func(name string, o nats.Options) *nats.Conn {
		o.Name, o.MaxReconnect, o.ReconnectWait = name, -1, moment
		nc := testenv.MustGet[*nats.Conn](t)(o.Connect())
		t.Cleanup(nc.Close)
		subscribe(t, nc, "orders.>")
		return nc
	}
	plain := nats.GetDefaultOptions()
	plain.Url, plain.TLSConfig = b.URL(), trust
	protected := protect(t, plain)
	open("a", protected())
	open("b", protected())
	plain.PingInterval, plain.MaxPingsOut = 300*time.Millisecond, 1<<20
	deaf := open("c", plain)
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), publisher.Config{TLS: trust}))
	defer pub.Close()
	b.AwaitSubscribers(t, "orders.>", 3)

	b.Crash(t)
	b.AwaitStale(t, brokertest.By("a"))
	b.AwaitStale(t, brokertest.By("b"))
	wantUnaware(t, b, "c", time.Second)
	deaf.Close()
	b.AwaitStale(t)
	b.Restart(t)
	b.AwaitReconnect(t, brokertest.By("a"))
	b.AwaitReconnect(t, brokertest.By("b"))
}

// A protection returns a function that makes the options for one protected client.
type protection func(t *testing.T, plain nats.Options) func() nats.Options

func withGuard(t *testing.T, plain nats.Options) func() nats.Options {
	return func() nats.Options {
		o := plain
		testenv.Must(t, guard.Option(guard.Config{PausedWait: time.Hour})(&o))
		return o
	}
}

func withProxy(t *testing.T, plain nats.Options) func() nats.Options {
	cfg := proxy.Config{Servers: plain.Url, TLS: plain.TLSConfig, Listen: "127.0.0.1:0", PausedWait: time.Hour, OnEvent: func(proxy.Event) {}}
	p := testenv.MustGet[*proxy.Proxy](t)(proxy.Listen(cfg))
	var serving sync.WaitGroup
	serving.Go(func() { _ = p.Serve(t.Context()) }) // ends with the test
	t.Cleanup(serving.Wait)
	plain.Url, plain.TLSConfig = p.Addr().String(), nil
	return func() nats.Options { return plain }
}
