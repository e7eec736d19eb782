//go:build slow

package scenarios_test

import (
	"crypto/tls"
	"crypto/x509"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// A broker is far away: a round trip takes 600 ms. The clients connect, and reconnect after a loss. The proxy in front
// of the broker accepts connections at once, as that of a satellite link does.
func TestFarAway(t *testing.T) {
	t.Parallel()
	for _, secure := range []bool{false, true} {
		for kind, start := range map[string]func(testing.TB, brokertest.Config) *brokertest.Broker{
			"vigil": func(t testing.TB, cfg brokertest.Config) *brokertest.Broker { return brokertest.Start(t, cfg) },
			"nats-server": func(t testing.TB, cfg brokertest.Config) *brokertest.Broker {
				return natstest.Start(t, natstest.Config{Config: cfg})
			},
		} {
			name := kind
			if secure {
				name += ", TLS"
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				b := start(t, brokertest.Config{TLS: secure})
				b.Latency(t, 300*time.Millisecond)
				cfg := subscriber.Config{}
				if secure {
					cfg.TLS = &tls.Config{RootCAs: x509.NewCertPool()}
					cfg.TLS.RootCAs.AddCert(b.CA())
				}
				s, events := connectSubscriber(t, b.URL(), cfg)
				_, err := s.Subscribe("a")
				testenv.Must(t, err)
				testenv.Must(t, s.Flush(withTimeout(t)))
				for range 3 {
					b.Reset(t)
					if back := events.Next(t, connection.EventResumed); back.Attempt > 1 {
						t.Errorf("reconnected only at attempt %d:\n%s", back.Attempt, events)
					}
				}
			})
		}
	}
}
