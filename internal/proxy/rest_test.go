package proxy

import (
	"io"
	"strings"
	"testing"

	"vigil/connection"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// A server that stops reads and discards the messages, and then closes in order.
func TestFINOfAServerConfirmsNothing(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	client, server := s.login(t, p)
	testenv.Must(t, client.Send(pub("a", 1)+pub("a", 1)))
	client.Close()
	if got := readRest(t, server); !strings.HasSuffix(got, "PING\r\n") {
		t.Errorf("no PING follows the messages: %q", got)
	}
	server.Close()
	p.awaitLog(t, "raw: 2 published messages may not have reached a server")
}

// The relay may end at any byte before the last PONG.
func TestLastPongAfterAPause(t *testing.T) {
	const backlog = "PONG\r\nMSG a 1 10\r\nPONG\r\nPONG\r\n"
	for end := range len(backlog) {
		for last, want := range map[string]bool{"": false, "PONG\r\n": true} {
			socket := &stubConn{in: []byte(backlog[:end]), nextRead: unlimited, out: io.Discard}
			r := stubRelay(wire.FromBroker, socket, io.Discard)
			testenv.Must(t, r.from.send(batch{pings: 1, messages: connection.Tally{Messages: 1}}))
			r.from.pingAndCloseWrite()
			_ = drain(r)

			socket.in = []byte(backlog[end:] + last)
			if got := restOf(r).awaitLastPong(r.from, r.memory); got != want {
				t.Errorf("after %d bytes, and with %q at the end: confirmed is %v", end, last, got)
			}
		}
	}
}
