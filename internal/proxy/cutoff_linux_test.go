package proxy

import (
	"net"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
)

func TestResetKeepsTheMessagesOfASlowClient(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const fewMessages, manyMessages = 10, 500 // the client's socket has space only for the few
	for name, count := range map[string]int{"acknowledged": fewMessages, "not acknowledged": manyMessages} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startFake(t, plainInfo, nil)
			p := start(t, Config{Servers: s.url})
			client, server := s.loginWith(t, p, pub("a", 1))
			testenv.Must(t, client.Conn.(*net.TCPConn).SetReadBuffer(64<<10))
			testenv.Must(t, server.Send(strings.Repeat(msg(1000), count)))
			testenv.Must(t, server.Conn.(bufferedConn).Conn.(*net.TCPConn).CloseWrite())
			p.events.Next(t, connection.EventLost)
			if count == fewMessages {
				p.awaitLog(t, "may miss older messages")
				testenv.Eventually(t, "the reset", func() bool {
					_, err := client.Conn.Write(nil) // sends nothing, so it cannot cause the reset
					return err != nil
				})
			} else {
				time.Sleep(maxDeadWrites + time.Second) // the client is busy
			}
			if got := countLines(client, "MSG"); got != count {
				t.Errorf("%d of %d messages have arrived", got, count)
			}
		})
	}
}
