//go:build slow

package proxy

import (
	"strings"
	"testing"

	natsd "github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
)

func TestQueueGroupLosesNothingAtAStop(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, natsd.Options{})
	p := start(t, Config{Servers: s.ClientURL()})
	leaving, other := login(t, p.url, "SUB a workers 1\r\n"), login(t, s.ClientURL(), "SUB a workers 1\r\n")
	p.awaitClients(t, 1)
	inBackground(func() { _ = p.stop() })
	countLines(leaving, "") // up to the FIN; its connection stays open
	testenv.Must(t, other.Send(strings.Repeat(pub("a", 1), 50)+"PING\r\n"))
	// An INFO follows the login, and the server's random ID in it can contain "MSG".
	if n := strings.Count(awaitLine(t, other, "PONG"), "MSG a "); n != 50 {
		t.Errorf("the other member got %d of 50 messages", n)
	}
	leaving.Close()
	testenv.Must(t, p.stop())
}
