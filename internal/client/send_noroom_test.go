//go:build slow

package client

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover/search"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
)

// A server refuses a client because of max_connections. The client is connected soon after another one has left, also
// if the server refuses it in plain text, before TLS.
func TestNoRoom(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	for _, secure := range []bool{false, true} {
		cfg, theirs, ours := Config{Heartbeat: heartbeat.Relaxed(), AttemptTimeout: testenv.Patience}, natsd.Options{MaxConn: 1}, broker.Config{Port: broker.RandomPort, MaxConnections: 1}
		name := "plain text"
		if secure {
			name = "TLS"
			cfg.TLS, theirs.TLS, theirs.TLSConfig, ours.TLS = ca.Client(), true, ca.Server("127.0.0.1"), &broker.TLS{Config: ca.Server("127.0.0.1")}
		}
		b, err := broker.Start(ours)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = b.Shutdown(context.Background()) })
		for kind, url := range map[string]string{"vigil": b.URL(), "nats-server": natsserver.Start(t, theirs).ClientURL()} {
			t.Run(kind+", "+name, func(t *testing.T) {
				// If a dial is slow, the client starts another one. That one could take the only place.
				var dialed atomic.Bool
				once := cfg
				once.Dial = func(ctx context.Context, network, address string) (net.Conn, error) {
					if dialed.Swap(true) {
						<-ctx.Done()
						return nil, ctx.Err()
					}
					return new(net.Dialer).DialContext(ctx, network, address)
				}
				first, err := Connect(t.Context(), url, once)
				if err != nil {
					t.Fatal(err)
				}
				events := make(chan connection.Event, 1000)
				cfg := cfg
				cfg.NoWait, cfg.OnEvent = true, func(e connection.Event) { events <- e }
				cl, err := Connect(t.Context(), url, cfg)
				if err != nil {
					t.Fatal(err)
				}
				defer cl.Close()
				for waitFor(t, events, connection.EventRetrying).Err == nil {
				}
				result := search.NoInfo // on a slow machine, attempts may fail in such ways first
				for result >= search.NoInfo && result <= search.Unfinished {
					patient := search.Attempt{LateAfter: testenv.Patience, Connected: func() {}, Answered: func() time.Duration { return testenv.Patience }}
					result = cl.dialer.dial(t.Context(), &attempt{server: listOf(t, url).entries[0].server, search: patient}).outcome
				}
				if result != search.NoRoom {
					t.Errorf("outcome %d", result)
				}
				first.Close()
				began := time.Now()
				waitFor(t, events, connection.EventConnected)
				t.Logf("in after %v", time.Since(began))
			})
		}
	}
}
