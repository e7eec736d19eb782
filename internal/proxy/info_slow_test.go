//go:build slow

package proxy

import (
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
)

// With only one address, nats.go would wait for an hour here.
func TestGoClientReconnectsWithoutWaiting(t *testing.T) {
	t.Parallel()
	cfg := natstest.Config{}
	cfg.User, cfg.Password = "u", "p"
	cfg.Server = func(o *natsd.Options) { o.AuthTimeout = testenv.Patience.Seconds() } // after a failed login, nats.go waits
	b := natstest.Start(t, cfg)
	p := start(t, Config{Servers: b.URL()})
	nc := connect(t, "nats://u:p@"+p.Addr().String(), nats.ReconnectWait(time.Hour))
	for range 3 {
		wantEcho(t, nc)
		b.Reset(t)
		p.awaitReconnect(t)
	}
}
