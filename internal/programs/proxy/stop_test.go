package proxy

import (
	"strings"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/rawconn"
)

// stopWithBusyClient begins to stop a proxy whose client has not read its three messages. The proxy's last PING is answered.
func stopWithBusyClient(t *testing.T, s *fakeServer, p *running) (client, server *rawconn.Conn) {
	client, server = s.loginWith(t, p, "SUB a 1\r\n")
	p.awaitClients(t, 1)
	testenv.Must(t, server.Send(strings.Repeat(msg(10), 3)))
	testenv.Eventually(t, "relayed messages", func() bool { return p.Report().Stats.InMessages == 3 })
	inBackground(func() { _ = p.stop() })
	lines := awaitLine(t, server, "UNSUB 1") + awaitLine(t, server, "PING")
	testenv.Must(t, server.Send("+OK\r\n"+strings.Repeat("PONG\r\n", strings.Count(lines, "PING"))))
	answerPings(server)
	return client, server
}

func TestStopWaitsForABusyClient(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		client, _ := stopWithBusyClient(t, s, p)
		time.Sleep(linger + time.Second) // the program's work
		testenv.Must(t, client.Send(pub("done", 0)))
		if n := strings.Count(readRest(t, client), "MSG"); n != 3 {
			t.Errorf("%d messages", n)
		}
		testenv.Must(t, p.stop())
	})
}

func TestStopReportsUnreadMessages(t *testing.T) {
	t.Parallel()
	for _, isKilled := range []bool{false, true} {
		s := startFake(t, plainInfo, nil)
		p := start(t, Config{Servers: s.url})
		client, _ := stopWithBusyClient(t, s, p)
		if isKilled {
			client.Close()
		} else {
			p.shutdown.abort()
		}
		p.wantStopErr = "3 messages may not have reached a client"
		_ = p.stop() // the cleanup checks the result
	}
}

func TestStopReportsMessagesAfterTheFIN(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	client, server := stopWithBusyClient(t, s, p)
	if n := countLines(client, "+OK"); n > 0 {
		t.Error("the client got the answer to the proxy's UNSUB")
	}
	testenv.Must(t, server.Send(msg(10)))
	client.Close()
	p.wantStopErr = "1 message may not have reached a client"
	_ = p.stop()
}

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
