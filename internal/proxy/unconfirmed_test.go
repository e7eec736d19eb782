package proxy

import (
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
)

// A client sends its reconnect buffer right after the login, before the deaf window ends.
func TestResumeCountsTheMessagesOfEachLostConnection(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		for _, count := range []int{1, 10, 100} {
			client, server := s.login(t, p)
			server.Close()
			p.events.Next(t, connection.EventLost)
			testenv.Must(t, client.Send(strings.Repeat(pub("a", 1), count)))
			readRest(t, client)
			p.awaitLog(t, errUnconfirmed(int64(count)).Error())
		}
		answerPings(s.login(t, p))
		if e := p.awaitReconnect(t); e.Unconfirmed.Messages != 111 {
			t.Errorf("want 111 unconfirmed messages: %v", e)
		}
		testenv.Eventually(t, "111 messages in the metric", func() bool { return p.Report().Stats.Unconfirmed.Messages == 111 })
	})
}

func TestMessagesAfterTheResumeAreLogged(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		old, server := s.login(t, p)
		server.Close()
		p.events.Next(t, connection.EventLost)
		answerPings(s.login(t, p))
		p.awaitReconnect(t)
		testenv.Must(t, old.Send(pub("a", 1)))
		readRest(t, old)
		p.awaitLog(t, errUnconfirmed(1).Error())
	})
}

// The server's host vanishes after its FIN, so no reset ends the proxy's write.
func TestBacklogOfABlockedWriteIsCounted(t *testing.T) {
	for _, operations := range []string{pub("a", 1), "SUB a 1\r\n"} {
		inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
			client, server := s.loginWith(t, p, operations)
			liveness.SendFIN(server.Conn.(bufferedConn).Conn)
			p.events.Next(t, connection.EventLost)
			testenv.Must(t, client.SetWriteDeadline(time.Now().Add(maxDeadWrites/2)))
			message := pub("a", 1000)
			written, err := client.Conn.Write([]byte(strings.Repeat(message, 16<<10)))
			if err == nil {
				t.Fatal("the sockets have taken all messages")
			}
			p.awaitLog(t, errUnconfirmed(int64(written/len(message))).Error())
		})
	}
}
