package guard_test

import (
	"io"
	"net"
	"strings"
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

// A load balancer whose server is dead takes the data, and closes its side at the client's FIN.
func TestWebSocketWithoutAnAnswerWarns(t *testing.T) {
	t.Parallel()
	for name, lastData := range map[string]string{
		"nothing":                "",
		"an earlier frame":       "\x82\x06PING\r\n",
		"a shutdown's own frame": "\x88\x11\x03\xe9Server Shutdown",
	} {
		t.Run(name, func(t *testing.T) { closeAtDeadServer(t, lastData) })
	}
}

// closeAtDeadServer lets the balancer pass on lastData after the client's close frame.
func closeAtDeadServer(t *testing.T, lastData string) {
	s := startServer(t, server.Options{Websocket: server.WebsocketOpts{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, NoTLS: true, HandshakeTimeout: patience,
	}})
	backend := testenv.MustGet[net.Conn](t)(net.Dial("tcp", strings.TrimPrefix(s.PortsInfo(patience).WebSocket[0], "ws://")))
	balancer := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer balancer.Close()
	go func() {
		client, err := balancer.Accept()
		if err != nil {
			return
		}
		defer client.Close()
		go io.Copy(client, backend)
		_, _ = io.Copy(struct{ io.Writer }{backend}, client) // fails when the server is dead
		_, _ = io.Copy(io.Discard, client)
		_, _ = io.WriteString(client, lastData)
	}()
	nc, r := connectWith(t, "ws://"+balancer.Addr().String(), guard.Config{Heartbeat: never})
	r.await(connection.EventConnected, 1)
	testenv.Must(t, nc.FlushTimeout(patience))
	testenv.Eventually(t, "all PONGs", func() bool { return guard.Status(nc).PongAge == 0 })
	backend.Close()
	publish(t, nc, 1, 50)
	nc.Close()
	if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 50 || e.EndedInOrder {
		t.Errorf("the event does not warn of 50 messages: %v", e)
	}
}
