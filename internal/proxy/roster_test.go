package proxy

import (
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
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
		"proxy stops": {func(t *testing.T, p *running, _ *fakeServer, _ *rawconn.Conn) { testenv.Must(t, p.stop()) }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startFake(t, plainInfo, nil)
			p := start(t, Config{Servers: s.url})
			client, server := s.loginWith(t, p, "SUB a 1\r\n")
			p.awaitClients(t, 1)
			server.Close()
			testenv.Eventually(t, "a hang", func() bool { return !p.Report().HangsSince.IsZero() })
			p.status.forgetAbsent(time.Now().Add(2 * forgetAfter))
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

func TestUnusedOldSocketIsNoSecondClient(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		_, server := s.login(t, p)
		p.awaitClients(t, 1)
		server.Close()
		time.Sleep(2 * forgetAfter)
		answerPings(s.login(t, p))
		p.awaitClients(t, 1)
		if n := p.status.census(); n.missing != 0 || n.byName["raw"] != 1 || !n.hangsSince.IsZero() {
			t.Errorf("want one healthy client: %+v", n)
		}
	})
}

// nats.go leaves the socket of a failed login open, and dials again.
func TestAbandonedLoginIsNoClient(t *testing.T) {
	t.Parallel()
	for _, order := range []string{"answered first", "answered last"} {
		t.Run(order, func(t *testing.T) {
			t.Parallel()
			s := startFake(t, plainInfo, nil)
			p := start(t, Config{Servers: s.url})
			client, server := s.login(t, p)
			p.awaitClients(t, 1)
			server.Close()
			readRest(t, client)

			abandoned := rawconn.Dial(t, p.url)
			testenv.Must(t, abandoned.Send(hello+"PING\r\n"))
			slow := s.accept(t)
			awaitLine(t, slow, "PING")
			answer := sync.OnceFunc(func() { testenv.Must(t, slow.Send("PONG\r\n")) })
			if order == "answered first" {
				answer()
				p.awaitClients(t, 1)
			}
			answerPings(s.login(t, p))
			p.awaitReconnect(t)
			answer()
			p.awaitLog(t, "raw: the client ") // the note about its silence
			p.awaitClients(t, 1)
			p.awaitReady(t, http.StatusOK, "")

			slow.Close()
			readRest(t, abandoned)
			if r := p.Report(); r.Stats.Losses != 1 || r.Status.Loss != nil {
				t.Errorf("%d losses; still reported: %v", r.Stats.Losses, r.Status.Loss)
			}
		})
	}
}

func TestAbandonedFirstLoginIsNoClient(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	abandoned, server := s.login(t, p)
	p.awaitLog(t, "does not answer PINGs")
	answerPings(s.login(t, p))
	p.awaitReady(t, http.StatusOK, "")
	server.Close()
	readRest(t, abandoned)
	if n := p.Report().Stats.Losses; n > 0 {
		t.Errorf("%d losses", n)
	}
}

func TestEqualClientDoesNotHideAHang(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	_, server := s.loginWith(t, p, "SUB a 1\r\n")
	p.awaitLog(t, "does not answer PINGs")
	closedAt := time.Now()
	server.Close()
	p.events.Next(t, connection.EventLost)
	if at := p.Report().Status.LastHeard; at.Before(closedAt) {
		t.Errorf("%v of the hang count as deaf", closedAt.Sub(at))
	}
	answerPings(s.login(t, p))
	p.awaitReconnect(t)
	if p.Report().HangsSince.IsZero() {
		t.Error("the hang is forgotten")
	}
}

func TestBacklogOfAKilledClientCountsAsDropped(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	client, server := s.loginWith(t, p, "SUB a 1\r\n")
	p.awaitLog(t, "does not answer PINGs")
	client.Close()
	testenv.Eventually(t, "dropped messages", func() bool {
		testenv.Must(t, server.Send(msg(10)))
		return p.metric(t, "dropped_messages_total", "") > 0
	})
	p.awaitLog(t, "that waited for it are lost")
}

func TestWhichClientsAreMissing(t *testing.T) {
	for name, c := range map[string]struct {
		loginAt, now int64 // of a client with another name
		expected     []string
		want         int
	}{
		"new name":       {90, 150, nil, 0},
		"short job":      {90, 149, nil, 1},
		"earlier client": {70, 150, nil, 1},
		"expected":       {70, 150, []string{"orders"}, 1},
		"not expected":   {70, 150, []string{"billing"}, 0},
	} {
		r := newRoster()
		r.missing.add(identity{Name: "orders"}, second(100))
		r.add(new(session), &clientState{newSince: second(c.loginAt)})
		r.forgetMissing(second(c.now))
		if n := r.count(c.expected).missing; n != c.want {
			t.Errorf("%s: %d missing", name, n)
		}
	}
}

func TestClientThatStallsInItsLoginGetsNoPing(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		stalled := p.dial(t)
		testenv.Must(t, stalled.Send(hello))
		server := s.accept(t)

		handwritten := p.dial(t) // begins later, and needs no PING to log in
		testenv.Must(t, handwritten.Send(hello+"SUB a 1\r\n"))
		answerPings(s.accept(t))
		awaitLine(t, handwritten, "PING")
		time.Sleep(firstServerPing + hangTime) // an unused connection gets its first PING later

		testenv.Must(t, stalled.Send("PING\r\n"))
		answerPings(server)
		if got := awaitLine(t, stalled, "PONG"); strings.Contains(got, "PING") {
			t.Errorf("got %q", got)
		}
	})
}

func TestSocketOfAFailedLoginDoesNotHang(t *testing.T) {
	st, s, id := newStatus(), new(session), identity{Name: "orders"}
	s.identity.Store(&id)
	st.absent.add(id, new(gap), second(1))
	st.begin(s)
	st.remove(s)
	if isHanging := st.hangAfterLoss(s, second(2)); isHanging {
		t.Error("the socket counts as the absent client")
	}
}
