package guard_test

import (
	"cmp"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv/natsserver"
)

// Tests in real time start nats-server with these functions, so that a pause of the machine cannot fail a login.

// allowSlowLogins extends the server's timers of 2 s. One of them sends the first PING: nats.go fails to connect if that
// arrives before the PONG of its login.
func allowSlowLogins(o *server.Options) {
	o.DisableShortFirstPing = true
	o.AuthTimeout = cmp.Or(o.AuthTimeout, patience.Seconds())
	o.TLSTimeout = cmp.Or(o.TLSTimeout, patience.Seconds())
}

// startServer starts a nats-server that clients reach directly.
func startServer(t testing.TB, o server.Options) *server.Server {
	t.Helper()
	allowSlowLogins(&o)
	return natsserver.Start(t, o)
}

// startBroker starts a nats-server of the test kit, which can make faults.
func startBroker(t testing.TB, cfg ...natstest.Config) *brokertest.Broker {
	t.Helper()
	return natstest.Start(t, withSlowLogins(cfg))
}

// startCluster is like startBroker, for a cluster of n servers.
func startCluster(t testing.TB, n int, cfg ...natstest.Config) []*brokertest.Broker {
	t.Helper()
	return natstest.StartCluster(t, n, withSlowLogins(cfg))
}

func withSlowLogins(optional []natstest.Config) (cfg natstest.Config) {
	if len(optional) > 0 {
		cfg = optional[0]
	}
	change := cfg.Server
	cfg.Server = func(o *server.Options) {
		allowSlowLogins(o)
		if change != nil {
			change(o)
		}
	}
	return cfg
}
