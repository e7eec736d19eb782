package guard_test

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// expiringLogin accepts each client for a short time.
type expiringLogin struct{}

func (expiringLogin) Check(c server.ClientAuthentication) bool {
	c.RegisterUser(&server.User{ConnectionDeadline: time.Now().Add(2 * time.Second)})
	return true
}

// TLS and a WebSocket end before their socket does.
func TestCauseIsKnownOnEachKindOfConnection(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	for _, scheme := range []string{"nats", "tls", "ws", "wss"} {
		for _, end := range []string{"lame duck", "kick", "shutdown", "expiry"} {
			t.Run(scheme+" "+end, func(t *testing.T) {
				t.Parallel()
				o := server.Options{
					LameDuckDuration: time.Second, LameDuckGracePeriod: -500 * time.Millisecond, // a negative one is not checked
				}
				options := []nats.Option{nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})}
				if end == "expiry" {
					o.CustomClientAuthentication = expiringLogin{}
				}
				switch scheme {
				case "tls":
					o.TLSConfig = ca.Server("127.0.0.1")
				case "ws":
					o.Websocket = server.WebsocketOpts{Host: "127.0.0.1", Port: -1, NoTLS: true}
				case "wss":
					o.Websocket = server.WebsocketOpts{Host: "127.0.0.1", Port: -1, TLSConfig: ca.Server("127.0.0.1")}
				}
				if scheme == "tls" || scheme == "wss" {
					options = append(options, nats.Secure(ca.Client()))
				}
				s := startServer(t, o)
				url := s.ClientURL()
				if strings.HasPrefix(scheme, "ws") {
					url = s.PortsInfo(patience).WebSocket[0]
				}
				nc, r := connectWith(t, url, guard.Config{Heartbeat: never}, options...)
				r.await(connection.EventConnected, 1)
				want := []connection.Cause{connection.CauseClosed, connection.CauseReset} // a reset, if a PING is unread
				switch end {
				case "lame duck":
					want = []connection.Cause{connection.CauseLameDuck}
					s.LameDuckShutdown()
				case "kick":
					testenv.Must(t, nc.FlushTimeout(patience))
					testenv.Must(t, s.DisconnectClientByID(testenv.MustGet[uint64](t)(nc.GetClientID())))
				case "shutdown":
					s.Shutdown()
				case "expiry":
					want = append(want, connection.CauseServerError)
				}
				loss := r.await(connection.EventLost, 1).Loss
				if !slices.Contains(want, loss.Cause) {
					t.Errorf("the loss is %q, want one of %v", loss, want)
				}
			})
		}
	}
}
