//go:build slow

// Package resumed_test checks that the subscriber, the guard and the proxy all pass the facts of the old connection on to
// their EventResumed. The tests run in virtual time.
package resumed_test

import (
	"context"
	"net"
	"os"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testkit/memnet"
	"vigil/subscriber"
)

func TestMain(m *testing.M) { os.Exit(testenv.Run(m)) }

// url is only a name: all connections are in memory.
const url = "nats://127.0.0.1:1"

// dialer connects to the server. It serves as the dialer of all three drivers.
type dialer func(ctx context.Context, network, address string) (net.Conn, error)

func (d dialer) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	return d(ctx, network, address)
}

func (d dialer) Dial(network, address string) (net.Conn, error) {
	return d(context.Background(), network, address)
}

// startFunc starts a program with one subscription.
type startFunc func(t *testing.T, dial dialer, events *eventlog.Log)

func forEachDriver(t *testing.T, test func(*testing.T, startFunc)) {
	for name, start := range map[string]startFunc{"subscriber": startSubscriber, "guard": startGuard, "proxy": startProxy} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { test(t, start) })
		})
	}
}

func startSubscriber(t *testing.T, dial dialer, events *eventlog.Log) {
	subscribe(t, url, subscriber.Config{Dial: dial.DialContext, OnEvent: events.Add})
}

func subscribe(t *testing.T, address string, cfg subscriber.Config) {
	s := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), address, cfg))
	t.Cleanup(func() { s.Close() })
	_, err := s.SubscribeFunc("orders.*", func(*subscriber.Msg) {})
	testenv.Must(t, err)
}

func startGuard(t *testing.T, dial dialer, events *eventlog.Log) {
	option := guard.Option(guard.Config{OnEvent: events.Add})
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(url, nats.SetCustomDialer(dial), option))
	t.Cleanup(nc.Close)
	_, err := nc.Subscribe("orders.*", func(*nats.Msg) {})
	testenv.Must(t, err)
}

// proxyNetwork has the proxy's ports in memory.
type proxyNetwork struct {
	dialer
	local *memnet.Network
}

func (n proxyNetwork) Listen(address string) (net.Listener, error) { return n.local.Listen(address) }

// startProxy connects a client that detects nothing by itself. The events are those of the proxy.
func startProxy(t *testing.T, dial dialer, events *eventlog.Log) {
	local := memnet.New()
	cfg := proxy.Config{Servers: url, Listen: "127.0.0.1:0", Network: proxyNetwork{dial, local}}
	cfg.OnEvent = func(e proxy.Event) {
		if e.Note == "" {
			events.Add(e.Event)
		}
	}
	p := testenv.MustGet[*proxy.Proxy](t)(proxy.Listen(cfg))
	var serving sync.WaitGroup
	serving.Go(func() { _ = p.Serve(t.Context()) })
	t.Cleanup(serving.Wait)
	subscribe(t, p.Addr().String(), subscriber.Config{Dial: local.DialContext, Heartbeat: heartbeat.Within(time.Hour), OnEvent: func(connection.Event) {}})
}
