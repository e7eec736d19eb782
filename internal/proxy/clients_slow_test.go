//go:build slow

package proxy

import (
	"bytes"
	"io"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	natsd "github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest/natstest"
	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testenv/rawconn"
)

func TestBadInputEndsOnlyItsConnection(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, natsd.Options{MaxPayload: 1000})
	for name, c := range map[string]struct {
		input string
		want  refusal
	}{
		"garbage":             {"secret\r\n", errProtocol},
		"garbage after login": {hello + "PING\r\nPUB a 1\r\nsecret\r\n", errProtocol},
		"endless line":        {hello + "PUB " + strings.Repeat("secret", 100_000), errLine},
		"endless PING":        {hello + "PING " + strings.Repeat("secret", 100_000), errLine},
		"large payload":       {hello + pub("secret", 500_000), errPayload},
		"WebSocket":           {"GET /secret HTTP/1.1\r\nUpgrade: websocket\r\n\r\n", errWebSocket},
		"TLS":                 {"\x16\x03\x01\x00\x06secret", errClientTLS},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			p := start(t, Config{Servers: s.ClientURL()})
			other := connect(t, p.url)
			const rounds = 10 // the error races with the server's INFO, and with its FIN
			for round := range rounds {
				bad := rawconn.Dial(t, p.url)
				if round%2 == 0 {
					awaitLine(t, bad, "INFO")
				}
				testenv.Must(t, bad.Send(c.input))
				if got := readRest(t, bad); !strings.HasSuffix(got, string(c.want.reply())) {
					t.Fatalf("round %d: got %q", round, got)
				}
			}
			testenv.Eventually(t, "each refusal in the log", func() bool { return strings.Count(p.log(), "refused: "+c.want.Error()) == rounds })
			wantEcho(t, other)
			if log := p.log(); other.Stats().Reconnects > 0 || strings.Contains(log, "secret") || len(p.events.All(connection.EventLost)) > 0 {
				t.Errorf("%d reconnects of the other client", other.Stats().Reconnects)
			}
		})
	}
}

func TestHalfCloseLosesNothing(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, natsd.Options{})
	p := start(t, Config{Servers: s.ClientURL()})
	sub := subscribe(t, connect(t, s.ClientURL()), "a")
	for _, n := range []int{1, 1, 1, 1000} {
		c := rawconn.Dial(t, p.url)
		testenv.Must(t, c.Send(hello+strings.Repeat(pub("a", 1000), n)+"PING\r\n"))
		testenv.Must(t, c.Conn.(*net.TCPConn).CloseWrite())
		if got := readRest(t, c); !strings.Contains(got, "PONG\r\n") {
			t.Errorf("got %q", got)
		}
		for range n {
			receive(t, sub)
		}
	}
}

func TestHangingClientIsClosedByItsServer(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, natsd.Options{PingInterval: 500 * time.Millisecond, MaxPingsOut: 2})
	p := start(t, Config{Servers: s.ClientURL(), Heartbeat: short})
	c := login(t, p.url, "")
	p.awaitLog(t, "Stale Connection")
	// The proxy sends PINGs of its own until it has read the server's FIN, so one may follow the error.
	if got := strings.ReplaceAll(readRest(t, c), "PING\r\n", ""); !strings.HasSuffix(got, "-ERR 'Stale Connection'\r\n") {
		t.Errorf("got %q", got)
	}
}

func TestClientThatWakesUpIsWatchedAgain(t *testing.T) {
	t.Parallel()
	b := natstest.Start(t)
	p := start(t, Config{Servers: b.URL(), Heartbeat: short})
	c := login(t, p.url, "")
	p.awaitLog(t, "does not answer PINGs")
	b.Crash(t)
	p.awaitClients(t, 1)
	crashed := time.Now()
	inBackground(func() { countLines(c, "") })
	p.events.NextThat(t, "loss", func(e connection.Event) bool { return e.Kind == connection.EventLost && e.At.After(crashed) })
	b.Restart(t)
}

func TestSlownessIsNoLoss(t *testing.T) {
	t.Parallel()
	wantNoLoss := func(t *testing.T, p *running) {
		if lost := p.events.All(connection.EventLost); len(lost) > 0 {
			t.Error(lost[0])
		}
	}
	const size, piece, pause = 8 << 20, 64 << 10, 25 * time.Millisecond // over 3 s for a message
	// A late reader catches up, so its rate does not depend on the machine's load. On loopback, TCP shows progress only
	// after several pieces, and a reader that is ten times slower looks like one that has stopped.
	awaitPiece := func(began time.Time, i int) { time.Sleep(time.Until(began.Add(time.Duration(i+1) * pause))) }
	t.Run("upload", func(t *testing.T) {
		t.Parallel()
		s := startFake(t, "INFO {\"max_payload\":8388608}\r\n", func(nc net.Conn) net.Conn {
			_ = nc.(*net.TCPConn).SetReadBuffer(2 * piece) // as on a slow link, the data waits at the sender
			return nc
		})
		p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Default()})
		data := pub("a", size)
		client, server := s.login(t, p)
		inBackground(func() { _ = client.Send(data) })
		server.Exchange(t, "", "PUB a")
		buf, began := make([]byte, piece), time.Now()
		for i := range size / piece {
			awaitPiece(began, i)
			if _, err := io.ReadFull(server.In, buf); err != nil || bytes.Count(buf, []byte("x")) != piece {
				t.Fatalf("the message was changed; %v", err)
			}
		}
		wantNoLoss(t, p)
	})
	t.Run("download", func(t *testing.T) {
		t.Parallel()
		s := startFake(t, plainInfo, nil)
		p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Default()})
		data := msg(size)
		client, server := s.login(t, p)
		inBackground(func() {
			for part := range slices.Chunk([]byte(data), piece) {
				time.Sleep(pause) // the rate of the slow link
				_, _ = server.Write(part)
			}
			countLines(server, "")
		})
		client.Exchange(t, "", "MSG a")
		if payload, err := client.Line(); err != nil || len(payload) != size+2 {
			t.Errorf("%d bytes; %v", len(payload), err)
		}
		wantNoLoss(t, p)
	})
	t.Run("client that only writes", func(t *testing.T) {
		t.Parallel()
		s := startFake(t, plainInfo, nil)
		p := start(t, Config{Servers: s.url, Heartbeat: heartbeat.Default()})
		client, server := s.login(t, p)
		for conn, data := range map[*rawconn.Conn]string{client: pub("a", piece), server: msg(piece)} {
			inBackground(func() {
				for conn.Send(data) == nil {
				}
			})
		}
		buf, began := make([]byte, piece), time.Now()
		for i := range size / piece {
			awaitPiece(began, i)
			testenv.MustGet[int](t)(io.ReadFull(server.In, buf))
		}
		wantNoLoss(t, p)
		server.Close()
		_, _ = io.Copy(io.Discard, client.In) // lets the relay see the end
		client.Close()
	})
	t.Run("client", func(t *testing.T) {
		t.Parallel()
		s := natsserver.Start(t, natsd.Options{WriteDeadline: time.Minute})
		p := start(t, Config{Servers: s.ClientURL(), Heartbeat: heartbeat.Default()})
		c, publisher := login(t, p.url, "SUB a 1\r\n"), login(t, s.ClientURL(), "")
		testenv.Must(t, publisher.Send(strings.Repeat(pub("a", 64<<10), 256)))
		for range 8 { // the client does not read, but it does not hang
			time.Sleep(500 * time.Millisecond) // paces the slow client
			testenv.Must(t, c.Send(pub("b", 1)))
		}
		for range 256 {
			c.Exchange(t, "", "MSG a")
		}
		wantNoLoss(t, p)
	})
}
