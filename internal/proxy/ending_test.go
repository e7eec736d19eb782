package proxy

import (
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

func TestServerThatHangsDuringTheLogin(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url, Heartbeat: short})
	c := rawconn.Dial(t, p.url)
	testenv.Must(t, c.Send(hello+"PING\r\n"))
	if got := readRest(t, c); strings.Contains(got, "PING") {
		t.Errorf("a PING before the client's PONG: %q", got)
	}
	p.awaitLog(t, "login at "+s.url+" failed: stale connection")
}

func TestPausedServerGetsTheDataOfAClientThatHasEnded(t *testing.T) {
	t.Parallel()
	testEndInAPause(t, 120) // more than the server's socket takes, but the proxy's takes the rest: 128 KiB on macOS
}

// The proxy sees the client's end only after the pause, because it cannot pass on the data before that.
func TestPausedServerGetsMoreThanTheSocketsTake(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	testEndInAPause(t, 2000)
}

// testEndInAPause lets a client publish count messages and end, while its only server is paused.
func testEndInAPause(t *testing.T, count int) {
	s := startFake(t, plainInfo, func(nc net.Conn) net.Conn {
		_ = nc.(*net.TCPConn).SetReadBuffer(32 << 10)
		return nc
	})
	p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Default()})
	client, server := s.login(t, p)
	s.isSilent.Store(true) // without TCP_INFO, an INFO would show that the old connection is cut off
	inBackground(func() { countLines(client, "") })
	p.events.Next(t, connection.EventLost)
	testenv.Must(t, client.Send(strings.Repeat(pub("a", 1000), count)))
	testenv.Must(t, client.Conn.(*net.TCPConn).CloseWrite())
	time.Sleep(time.Second) // the rest of the pause
	if got := countLines(server, "PUB"); got != count {
		t.Errorf("%d of %d messages have arrived", got, count)
	}
	server.Close()
	p.awaitClients(t, 0)
}

// The pause outlasts the session. The PONGs for the proxy's PINGs must not cause a reset, which would discard the message.
func TestLongPauseAfterAClientHasEnded(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Default()})
	client, server := s.login(t, p)
	defer server.Close()
	inBackground(func() { countLines(client, "") })
	p.events.Next(t, connection.EventLost)
	testenv.Must(t, client.Send(pub("a", 1)+pub("a", 1)))
	testenv.Must(t, client.Conn.(*net.TCPConn).CloseWrite())
	p.awaitLog(t, "2 published messages may not have reached a server")
	testenv.Must(t, server.Send("PONG\r\n"+strings.Repeat(msg(1000), 12<<10))) // more than the kernel buffers, so a reset would end it
	input := testenv.MustGet[[]byte](t)(io.ReadAll(server.In))                 // countLines would answer the PINGs
	if got := strings.Count(string(input), pub("a", 1)); got != 2 {
		t.Errorf("%d of 2 messages have arrived", got)
	}
	// The server has not answered the last PING, so a stop has no proof for the messages.
	inBackground(func() { _ = p.stop() })
	testenv.Await(t, "the beginning of the stop", p.shutdown.begun.Done())
	p.shutdown.abort()
	p.wantStopErr = "2 published messages may not have reached a server"
	_ = p.stop() // the cleanup checks the result
}

func TestStopReportsUnconfirmedMessages(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Default()})
	client, _ := s.login(t, p)
	p.awaitClients(t, 1)
	inBackground(func() {
		countLines(client, "")
		client.Close()
	})
	testenv.Must(t, client.Send(strings.Repeat(pub("a", 10), 5)))
	inBackground(func() { _ = p.stop() })
	p.awaitClients(t, 0)
	p.shutdown.abort() // the proxy would wait for the paused server
	p.wantStopErr = "5 published messages may not have reached a server"
	_ = p.stop() // while the connections are open; the cleanup checks the result
}

// The program publishes, and ends before its server's failure is detected.
func TestUnconfirmedMessagesOfAnEndedClientAreLogged(t *testing.T) {
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url})
	client, server := s.login(t, p)
	testenv.Must(t, client.Send(pub("a", 1)+pub("a", 1)+"PING\r\n"+pub("a", 1)))
	awaitLine(t, server, "PING")
	testenv.Must(t, server.Send("PONG\r\n")) // confirms two messages
	awaitLine(t, client, "PONG")
	client.Close()
	p.awaitLog(t, "disconnected")
	testenv.Must(t, server.Conn.(bufferedConn).Conn.(*net.TCPConn).SetLinger(0))
	server.Close() // a reset
	p.awaitLog(t, "raw: 1 published message may not have reached a server")
}

func TestDeafWindowCoversABacklogThatIsCutOff(t *testing.T) {
	testenv.NeedLong(t)
	t.Parallel()
	s := startFake(t, plainInfo, nil)
	p := start(t, Config{Servers: s.url, Heartbeat: short})
	_, server := s.login(t, p) // the client reads nothing more
	sent := time.Now()
	testenv.Must(t, server.Send(msg(10)))
	for range 2 { // these PONGs would move the beginning of the window past the message
		awaitLine(t, server, "PING")
		testenv.Must(t, server.Send("PONG\r\n"))
	}
	server.Close()
	p.awaitLog(t, "may miss older messages")
	client, server := s.login(t, p)
	inBackground(func() { countLines(client, "") })
	inBackground(func() { countLines(server, "") })
	if e := p.awaitReconnect(t); e.DeafFrom.After(sent) {
		t.Errorf("the window begins %v after the unread message", e.DeafFrom.Sub(sent))
	}
}

func TestClientThatClosesAtAnErrorBeforeTheServer(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"User Authentication Expired":            "server error: 'User Authentication Expired'",
		"Permissions Violation for Publish to a": "disconnected",
		"maximum subscriptions exceeded":         "disconnected",
		"Invalid Subject":                        "disconnected",
	} {
		s := startFake(t, plainInfo, nil)
		p := start(t, Config{Servers: s.url})
		client, server := s.login(t, p)
		testenv.Must(t, server.Send("-ERR '"+text+"'\r\n"))
		awaitLine(t, client, "-ERR")
		client.Close()
		p.awaitLog(t, want)
	}
}

func TestMessagesOnAStaleConnectionAreLogged(t *testing.T) {
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		client, server := s.loginWith(t, p, pub("a", 1))
		s.isSilent.Store(true) // so the proxy keeps the stale connection
		p.events.Next(t, connection.EventLost)
		testenv.Must(t, client.Send(pub("late", 1)))
		awaitLine(t, server, "PUB late")
		server.Close()
		readRest(t, client)
		testenv.Must(t, p.stop())
		p.awaitLog(t, "1 published message may not have reached a server")
	})
}
