package proxy

import (
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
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
