package guard_test

import (
	"testing"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// No PING can follow the close frame, so the messages stay unconfirmed. But a warning needs a fault.
func TestHealthyWebSocketEndsInOrder(t *testing.T) {
	ca := pki.New(t)
	for name, o := range map[string]server.WebsocketOpts{"ws": {NoTLS: true}, "wss": {TLSConfig: ca.Server("127.0.0.1")}} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o.Host, o.Port, o.HandshakeTimeout = "127.0.0.1", server.RANDOM_PORT, patience
			s := startServer(t, server.Options{Websocket: o})
			reader, _ := connectWith(t, s.ClientURL(), guard.Config{Heartbeat: never})
			orders := testenv.MustGet[*nats.Subscription](t)(reader.SubscribeSync("orders"))
			testenv.Must(t, reader.FlushTimeout(patience))
			var options []nats.Option
			if !o.NoTLS {
				options = append(options, nats.Secure(ca.Client()))
			}
			nc, r := connectWith(t, s.PortsInfo(patience).WebSocket[0], guard.Config{Heartbeat: never}, options...)
			r.await(connection.EventConnected, 1)
			publish(t, nc, 1, 3000)
			nc.Close()
			e := r.await(connection.EventClosed, 1)
			// Rarely, nats.go reads the server's close frame in the middle of Close, and reports a disconnect.
			hasLoss := r.count(connection.EventLost) > 0
			if e.Unconfirmed.Messages > 0 && !e.EndedInOrder && !hasLoss {
				t.Errorf("the event is a warning: %v", e)
			}
			expect(t, orders, 3000)
		})
	}
}
