package proxy

import (
	"net/http"
	"testing"
	"time"

	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/rawconn"
)

func TestClientHangsAfterItsServerHasClosedIt(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for name, c := range map[string]struct {
		end     func(*testing.T, *running, *fakeServer, *rawconn.Conn)
		missing int
	}{
		"is killed":   {func(_ *testing.T, _ *running, _ *fakeServer, c *rawconn.Conn) { c.Close() }, 1},
		"wakes up":    {func(t *testing.T, _ *running, _ *fakeServer, c *rawconn.Conn) { testenv.Must(t, c.Send("PONG\r\n")) }, 1},
		"is replaced": {func(t *testing.T, p *running, s *fakeServer, _ *rawconn.Conn) { answerPings(s.login(t, p)) }, 0},
		"proxy stops": {func(t *testing.T, p *running, _ *fakeServer, _ *rawconn.Conn) { testenv.Must(t, p.stop()) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startFake(t, plainInfo, nil)
			p := start(t, Config{Servers: s.url})
			client, server := s.login(t, p)
			p.awaitClients(t, 1)
			server.Close()
			p.awaitLog(t, "has not read the rest")
			testenv.Eventually(t, "a hang", func() bool { return !p.Report().HangsSince.IsZero() })
			p.status.forgetAbsent(time.Now().Add(2 * forgetAfter))
			p.status.forgetAbsent(time.Now().Add(2 * missingTime))
			p.awaitReady(t, http.StatusServiceUnavailable, "program hangs")
			if n := p.status.census(); n.missing != 0 || n.byName["raw"] != 1 {
				t.Errorf("the client counts as gone: %+v", n)
			}

			c.end(t, p, s, client)
			testenv.Eventually(t, "the end of the hang", func() bool { return p.Report().HangsSince.IsZero() })
			if n := p.status.census(); n.missing != c.missing {
				t.Errorf("%d clients are missing", n.missing)
			}
		})
	}
}
