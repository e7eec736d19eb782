package conformance

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
	"vigil/internal/testkit/pki"
)

// The backlog is larger than the buffers of a connection whose client has not begun to read.
const backlogMessages, backlogPayload = 20, 100_000

// greet reads INFO, logs in and sends ops.
func greet(t *testing.T, conn net.Conn, ops string) *rawClient {
	t.Helper()
	t.Cleanup(func() { conn.Close() })
	c := newRaw(t, conn)
	c.linesUntil(t, "INFO")
	c.write("CONNECT " + quiet + "\r\n" + ops)
	c.flush()
	return c
}

func publishBacklog(t *testing.T, b *broker.Broker) {
	t.Helper()
	conn, err := b.InProcessConn()
	testenv.Must(t, err)
	pub := fmt.Sprintf("PUB a %d\r\n%s\r\n", backlogPayload, strings.Repeat("x", backlogPayload))
	greet(t, conn, strings.Repeat(pub, backlogMessages)).Close()
}

// readBacklog expects the whole backlog and a FIN. It calls handle for each message.
func (c *rawClient) readBacklog(handle func()) {
	c.t.Helper()
	defer c.Close()
	for messages := 0; ; {
		line, err := c.line()
		if err == io.EOF && messages == backlogMessages {
			return
		}
		if err != nil {
			c.t.Fatalf("%v after %d of %d messages", err, messages, backlogMessages)
		}
		if len(line) == backlogPayload {
			messages++
			handle()
		}
	}
}

// unpolledListener hides the type of its sockets, so that the broker serves them as on other systems than Linux.
type unpolledListener struct{ *net.TCPListener }

func (l unpolledListener) Accept() (net.Conn, error) {
	conn, err := l.AcceptTCP()
	return struct{ *net.TCPConn }{conn}, err
}

// The subscriber's replies and PINGs cause no reset.
func TestStopDeliversTheBacklog(t *testing.T) {
	ca := pki.New(t)
	reply := "PUB b 20000\r\n" + strings.Repeat("r", 20000) + "\r\nPING\r\n"
	for _, kind := range []string{"polled", "polled TLS", "unpolled", "unpolled TLS"} {
		t.Run(kind, func(t *testing.T) {
			l, err := net.Listen("tcp", "127.0.0.1:0")
			testenv.Must(t, err)
			conn, err := net.Dial("tcp", l.Addr().String())
			testenv.Must(t, err)
			cfg := broker.Config{Listener: l}
			if strings.HasPrefix(kind, "unpolled") {
				cfg.Listener = unpolledListener{l.(*net.TCPListener)}
			}
			if strings.HasSuffix(kind, "TLS") {
				cfg.TLS = &broker.TLS{Config: ca.Server("127.0.0.1"), HandshakeFirst: true}
				conn = tls.Client(conn, &tls.Config{RootCAs: ca.Pool(), ServerName: "127.0.0.1"})
			}
			b, log := startLeaf(t, cfg)
			sub := greet(t, conn, "SUB a 1\r\n")
			publishBacklog(t, b)
			beginStop(t, b)
			sub.readBacklog(func() { testenv.Must(t, sub.Send(reply)) })
			b.WaitForShutdown()
			if strings.Contains(log.String(), "WARN") {
				t.Errorf("the log has a warning:\n%s", log)
			}
		})
	}
}

// beginStop returns when Shutdown has closed an idle client.
func beginStop(t *testing.T, b *broker.Broker) {
	t.Helper()
	conn, err := b.InProcessConn()
	testenv.Must(t, err)
	idle := greet(t, conn, "")
	go b.Shutdown(t.Context()) // the broker's cleanup waits for the stop
	idle.expectEnd("the stop")
}

func TestStopDeliversTheBacklogOfALeafNode(t *testing.T) {
	hub := start(t, hubConfig(t, "", ""))
	leaf, _ := dialLeafPort(t, hub.LeafAddr().String(), `"name":"edge","cluster":"edge"`)
	leaf.write("LS+ a\r\nPING\r\n")
	leaf.linesUntil(t, "PONG")
	publishBacklog(t, hub)
	beginStop(t, hub)
	leaf.readBacklog(func() { testenv.Must(t, leaf.Send("LMSG b 20000\r\n"+strings.Repeat("r", 20000)+"\r\n")) })
}

// startWithSubscribers starts a broker in memory with n subscribers.
func startWithSubscribers(t *testing.T, n int) (b *broker.Broker, subs []*rawClient, log *leafLog) {
	network, log := memnet.New(), new(leafLog)
	l, err := network.Listen(memAddress)
	testenv.Must(t, err)
	b = start(t, broker.Config{Listener: l, LameDuckGrace: -1, Logger: slog.New(slog.NewTextHandler(log, nil))})
	for range n {
		conn, err := network.DialContext(t.Context(), "tcp", memAddress)
		testenv.Must(t, err)
		subs = append(subs, greet(t, conn, "SUB a 1\r\n"))
	}
	return b, subs, log
}

func TestStopDoesNotWarnWithoutMessages(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network, log := memnet.New(), new(leafLog)
		network.SetBuffer(16)
		l, err := network.Listen(memAddress)
		testenv.Must(t, err)
		b := start(t, broker.Config{Listener: l, Logger: slog.New(slog.NewTextHandler(log, nil))})
		conn, err := network.DialContext(t.Context(), "tcp", memAddress)
		testenv.Must(t, err)
		greet(t, conn, "").write(strings.Repeat("PING\r\n", 100))
		time.Sleep(time.Millisecond) // the broker begins its write
		testenv.Must(t, b.Shutdown(t.Context()))
		b.WaitForShutdown()
		if strings.Contains(log.String(), "output dropped") {
			t.Error(log)
		}
	})
}

func TestStopWithFrozenSubscribers(t *testing.T) {
	for name, c := range map[string]struct {
		hasBacklog    bool
		timeout, want time.Duration
		wantWarnings  int
	}{
		"idle":                {false, time.Hour, 100 * time.Millisecond, 0},
		"backlog":             {true, time.Hour, 3 * time.Second, 3},
		"short context":       {true, time.Second / 2, time.Second / 4, 3},
		"context of 3 s":      {true, 3 * time.Second, 2500 * time.Millisecond, 3},
		"idle, short context": {false, 50 * time.Millisecond, 25 * time.Millisecond, 0},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				b, _, log := startWithSubscribers(t, 3)
				if c.hasBacklog {
					publishBacklog(t, b)
				}
				time.Sleep(time.Millisecond) // the broker ends its writes
				ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
				defer cancel()
				begun := time.Now()
				err := b.Shutdown(ctx)
				b.WaitForShutdown()
				if took := time.Since(begun); took != c.want || err != nil {
					t.Errorf("stopped after %v with %v, want %v and no error", took, err, c.want)
				}
				if strings.Count(log.String(), "output dropped") != c.wantWarnings {
					t.Errorf("want %d warnings:\n%s", c.wantWarnings, log)
				}
			})
		})
	}
}

// blockingListener's connections ignore the read deadline, like a WebSocket whose read waits to write a pong.
type blockingListener struct{ net.Listener }

func (l blockingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	return blockingConn{conn}, err
}

type blockingConn struct{ net.Conn }

func (blockingConn) SetReadDeadline(time.Time) error { return nil }

func TestStopWithABlockedReadLoop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		network := memnet.New()
		l, err := network.Listen(memAddress)
		testenv.Must(t, err)
		b := start(t, broker.Config{Listener: blockingListener{l}})
		conn, err := network.DialContext(t.Context(), "tcp", memAddress)
		testenv.Must(t, err)
		greet(t, conn, "SUB a 1\r\n")
		begun := time.Now()
		testenv.Must(t, b.Shutdown(t.Context()))
		if took := time.Since(begun); took != 3*time.Second {
			t.Errorf("stopped after %v, want 3s", took)
		}
	})
}

func TestCancelEndsTheStop(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, _, _ := startWithSubscribers(t, 1)
		publishBacklog(t, b)
		ctx, cancel := context.WithCancel(t.Context())
		time.AfterFunc(time.Second/2, cancel)
		begun := time.Now()
		err := b.Shutdown(ctx)
		b.WaitForShutdown()
		if took := time.Since(begun); took != time.Second/2 || !errors.Is(err, context.Canceled) {
			t.Errorf("stopped after %v with %v, want 500ms and the context's error", took, err)
		}
	})
}

// Lame duck mode ends with Shutdown while the subscriber still reads.
func TestLameDuckWaitsForASlowSubscriber(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		b, subs, _ := startWithSubscribers(t, 1)
		publishBacklog(t, b)
		go b.LameDuck(t.Context()) // the broker's cleanup waits for the stop
		subs[0].readBacklog(func() {
			time.Sleep(250 * time.Millisecond)
			testenv.Must(t, subs[0].Send("PING\r\n"))
		})
	})
}
