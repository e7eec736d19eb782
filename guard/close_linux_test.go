package guard_test

import (
	"bufio"
	"crypto/tls"
	"io"
	"net"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/failover/liveness"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testkit/pki"
)

// owingPong returns a guarded connection, and its server's side. That server has read the guard's first PING, and has not
// answered it.
func owingPong(t *testing.T, hasTLS bool, options ...nats.Option) (*nats.Conn, *record, net.Conn) {
	var secure *tls.Config
	if hasTLS {
		ca := pki.New(t)
		secure = ca.Server("127.0.0.1")
		options = append(options, nats.Secure(ca.Client()))
	}
	url, paused := startPausingServer(t, secure)
	nc, r := connectWith(t, url, guard.Config{Heartbeat: never}, options...)
	c := testenv.Await(t, "the login", paused)
	t.Cleanup(func() { c.Close() })
	testenv.MustGet[string](t)(rawconn.New(c).In.ReadString('\n'))
	r.await(connection.EventConnected, 1)
	return nc, r, c
}

func withAndWithoutTLS(t *testing.T, test func(t *testing.T, hasTLS bool)) {
	t.Parallel()
	t.Run("plain", func(t *testing.T) { test(t, false) })
	t.Run("TLS", func(t *testing.T) { test(t, true) })
}

// expectNoReset writes more than the kernel buffers, so a reset would end the write.
func expectNoReset(t *testing.T, c net.Conn) {
	t.Helper()
	socket := liveness.Below(c)
	_, _ = socket.Read(make([]byte, 1)) // waits for the FIN, after which nats.go reads nothing
	testenv.MustGet[int](t)(socket.Write(make([]byte, 8<<20)))
}

// awaitLastPing reads a number of messages, and the PING after them.
func awaitLastPing(t *testing.T, c net.Conn, want int) {
	t.Helper()
	got := 0
	for lines := bufio.NewScanner(c); lines.Scan(); {
		switch {
		case strings.HasPrefix(lines.Text(), "PUB orders"):
			got++
		case lines.Text() == "PING" && got == want:
			return
		}
	}
	t.Fatalf("the server has read %d of %d messages, and no PING after them", got, want)
}

func TestCloseWaitsUntilTheServerHasRead(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, hasTLS bool) {
		mayExit := make(chan string, 2)
		nc, r, c := owingPong(t, hasTLS, nats.ClosedHandler(func(*nats.Conn) { mayExit <- "ClosedHandler" }))
		publish(t, nc, 1, 5)
		go func() {
			nc.Close()
			mayExit <- "Close"
		}()
		awaitLastPing(t, c, 5)
		testenv.Eventually(t, "the FIN", func() bool { return liveness.HasPeerClosed(c) })
		backlog := strings.Repeat("MSG news 1 4\r\nPONG\r\n", 10_000)
		testenv.MustGet[int](t)(io.WriteString(c, "PONG\r\n"+backlog))
		if len(mayExit) > 0 {
			t.Errorf("%s has not waited for the server", <-mayExit)
		}
		testenv.MustGet[int](t)(io.WriteString(c, "PONG\r\nPONG\r\n"))
		if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 0 {
			t.Errorf("the event counts messages that have arrived: %v", e)
		}
		if _, err := io.ReadAll(c); err != nil {
			t.Errorf("the connection has not ended in order: %v", err)
		}
	})
}

// TLS 1.2 returns the last data together with io.EOF, if both arrive in one read.
func TestLastPongBeforeTheAlertOfTLS12(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	secure := ca.Server("127.0.0.1")
	secure.MaxVersion = tls.VersionTLS12
	url, paused := startPausingServer(t, secure)
	nc, r := connectWith(t, url, guard.Config{Heartbeat: never}, nats.Secure(ca.Client()))
	c := testenv.Await(t, "the login", paused)
	publish(t, nc, 1, 5)
	go nc.Close()
	data := testenv.MustGet[[]byte](t)(io.ReadAll(c))

	raw := testenv.MustGet[syscall.RawConn](t)(liveness.Below(c).(*net.TCPConn).SyscallConn())
	testenv.Must(t, raw.Control(func(fd uintptr) {
		testenv.Must(t, syscall.SetsockoptInt(int(fd), syscall.IPPROTO_TCP, syscall.TCP_CORK, 1))
	}))
	pongs := strings.Repeat("PONG\r\n", strings.Count(string(data), "PING"))
	testenv.MustGet[int](t)(io.WriteString(c, pongs))
	c.Close()
	if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 0 {
		t.Errorf("the event counts messages that have arrived: %v", e)
	}
}

// A server that stops discards its input, writes its backlog, and closes. A load balancer without a server does the same.
func TestOnlyTheLastPongConfirms(t *testing.T) {
	t.Parallel()
	for name, backlog := range map[string]string{
		"only a FIN":      "",
		"an earlier PONG": "PONG\r\n",
		"payloads":        strings.Repeat("MSG news 1 4\r\nPONG\r\n", 5),
		"an error":        "-ERR 'Maximum Payload Violation'\r\n",
	} {
		t.Run(name, func(t *testing.T) {
			withAndWithoutTLS(t, func(t *testing.T, hasTLS bool) {
				nc, r, c := owingPong(t, hasTLS)
				publish(t, nc, 1, 5)
				go nc.Close()
				awaitLastPing(t, c, 5)
				testenv.MustGet[int](t)(io.WriteString(c, backlog))
				c.Close()
				if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 5 {
					t.Errorf("the event does not count 5 messages: %v", e)
				}
			})
		})
	}
}

func TestCloseCountsWhatTheServerHasNotRead(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, hasTLS bool) {
		nc, r, c := owingPong(t, hasTLS)
		publish(t, nc, 1, 5)
		go nc.Close()
		testenv.Eventually(t, "the FIN", func() bool { return liveness.HasPeerClosed(c) })
		liveness.Below(c).Close()
		if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 5 {
			t.Errorf("the event does not count 5 messages: %v", e)
		}
	})
}

// nats.go's reader closes the connection, so no PONG could be read.
func TestCloseAfterAnErrorSendsNoPing(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, hasTLS bool) {
		nc, r, c := owingPong(t, hasTLS)
		publish(t, nc, 1, 5)
		testenv.MustGet[int](t)(io.WriteString(c, "-ERR 'Maximum Payload Violation'\r\n"))
		if data, _ := io.ReadAll(c); strings.Contains(string(data), "PING") {
			t.Errorf("the server has read %q", data)
		}
		c.Close()
		if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 5 {
			t.Errorf("the event does not count 5 messages: %v", e)
		}
	})
}

// No PING can follow the close frame of a WebSocket.
func TestFlushConfirmsOnAWebSocket(t *testing.T) {
	t.Parallel()
	s := startServer(t, server.Options{Websocket: server.WebsocketOpts{
		Host: "127.0.0.1", Port: server.RANDOM_PORT, NoTLS: true, HandshakeTimeout: patience,
	}})
	for range 10 {
		nc, r := connectWith(t, s.PortsInfo(patience).WebSocket[0], guard.Config{Heartbeat: never})
		r.await(connection.EventConnected, 1)
		publish(t, nc, 1, 5)
		testenv.Must(t, nc.FlushTimeout(patience))
		nc.Close()
		if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 0 {
			t.Fatalf("the event counts flushed messages: %v", e)
		}
	}
}

func TestIdleConnectionClosesFully(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, hasTLS bool) {
		nc, _, c := owingPong(t, hasTLS)
		nc.Close()
		testenv.Eventually(t, "the end of the socket, after the time for a PONG", func() bool {
			_, err := liveness.Below(c).Write([]byte{0})
			return err != nil
		})
	})
}

func TestForceReconnectCausesNoReset(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, hasTLS bool) {
		// The server accepts no second login, so nats.go must not try one.
		nc, _, c := owingPong(t, hasTLS, nats.SetCustomDialer(new(onceDialer)))
		publish(t, nc, 1, 5)
		go nc.ForceReconnect()
		expectPublished(t, c, 5)
		expectNoReset(t, c)
	})
}

// onceDialer makes only one connection.
type onceDialer struct{ isUsed bool }

func (d *onceDialer) Dial(network, address string) (net.Conn, error) {
	if d.isUsed {
		return nil, net.ErrClosed
	}
	d.isUsed = true
	return net.Dial(network, address)
}

// The program may be faster than nats.go's first call of the guard.
func TestCloseRightAfterConnectCountsNothing(t *testing.T) {
	withAndWithoutTLS(t, func(t *testing.T, hasTLS bool) {
		var config server.Options
		var options []nats.Option
		if hasTLS {
			ca := pki.New(t)
			config = server.Options{TLS: true, TLSConfig: ca.Server("127.0.0.1"), TLSTimeout: patience.Seconds()}
			options = append(options, nats.Secure(ca.Client()))
		}
		url := startServer(t, config).ClientURL()
		for i := range 10 {
			nc, r := connectWith(t, url, guard.Config{Heartbeat: never}, append(options, nats.RetryOnFailedConnect(i%2 == 0))...)
			began := time.Now()
			publish(t, nc, 1, 1)
			nc.Close()
			hasGivenUp := time.Since(began) > time.Second // only on a machine that stalls
			if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 0 && !hasGivenUp {
				t.Fatalf("the event counts a message that has arrived: %v", e)
			}
		}
	})
}

// The program's own server is frozen, so the request and its reply use the spare connection.
func TestCloseIncludesRepliesOnTheExtraConnection(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	servers := startCluster(t, 2)
	nc, r := connectWith(t, servers[0].URL()+","+servers[1].URL(), guard.Config{PausedWait: patience}, nats.DontRandomize())
	jobs := make(chan *nats.Msg, 1)
	testenv.MustGet[*guard.Subscription](t)(guard.ChanSubscribe(nc, "jobs", jobs))
	r.await(connection.EventProtected, 1)
	requester := testenv.MustGet[*nats.Conn](t)(natsConnect(servers[1].URL()))
	defer requester.Close()
	servers[0].Freeze(t)
	testenv.Must(t, requester.PublishRequest("jobs", "replies", nil))
	job := testenv.Await(t, "the job", jobs)

	servers[1].Freeze(t)
	testenv.Must(t, job.Respond(nil))
	nc.Close()
	if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 1 || nc.Stats().OutMsgs != 0 {
		t.Errorf("the event does not count a reply of the extra connection: %v", e)
	}
}

// nats.go keeps the socket of a failed login, and Close writes a TLS alert to it. The server that reads this alert has
// not got the reconnect buffer.
func TestCloseAfterAFailedLoginCountsTheBuffer(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	refusing := testenv.MustGet[net.Listener](t)(net.Listen("tcp", "127.0.0.1:0"))
	defer refusing.Close()
	url, paused := startPausingServer(t, ca.Server("127.0.0.1"))
	nc, r := connectWith(t, url+",nats://"+refusing.Addr().String(), guard.Config{Heartbeat: never},
		nats.Secure(ca.Client()), nats.DontRandomize(), nats.CustomReconnectDelay(func(int) time.Duration { return time.Hour }))
	r.await(connection.EventConnected, 1)
	testenv.Await(t, "the login", paused).Close()

	socket := testenv.MustGet[net.Conn](t)(refusing.Accept())
	defer socket.Close()
	testenv.MustGet[int](t)(io.WriteString(socket, `INFO {"tls_required":true,"max_payload":1048576}`+"\r\n"))
	secure := tls.Server(socket, ca.Server("127.0.0.1"))
	testenv.MustGet[int](t)(io.WriteString(secure, "-ERR 'Authorization Violation'\r\n"))
	publish(t, nc, 1, 5) // waits for the end of the login
	go nc.Close()
	_, _ = io.Copy(io.Discard, socket)
	socket.Close()
	if e := r.await(connection.EventClosed, 1); e.Unconfirmed.Messages != 5 {
		t.Errorf("the event does not count 5 messages: %v", e)
	}
}

// The connection is not stale yet, so no search has dialled the server.
func TestCloseWaitsInAPauseBeforeTheLoss(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	nc, _, _ := owingPong(t, false)
	publish(t, nc, 1, 1)
	began := time.Now()
	nc.Close()
	if waited := time.Since(began); waited < liveness.MaxCloseWait {
		t.Errorf("Close has returned after %v", waited)
	}
}
