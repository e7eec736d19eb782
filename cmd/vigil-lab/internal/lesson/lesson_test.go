//go:build slow

package lesson

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

const address = "server:43211"

// testNetwork has a server and clients in virtual time.
type testNetwork struct {
	*testing.T
	net    *memnet.Network
	ctx    context.Context
	began  time.Time
	others sync.WaitGroup

	mu    sync.Mutex
	lines []string // guarded by mu
}

// withServer starts a server, calls play, and stops everything.
func withServer(t *testing.T, server Server, play func(s *testNetwork)) {
	t.Helper()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s := &testNetwork{T: t, net: memnet.New(), ctx: ctx, began: time.Now()}
		server.Say = func(client int, text string) { s.log(fmt.Sprint("server ", client), text) }
		l, err := s.net.Listen(address)
		if err != nil {
			t.Fatal(err)
		}
		s.others.Go(func() {
			if err := server.Serve(ctx, l); !errors.Is(err, context.Canceled) {
				t.Errorf("serve: %v", err)
			}
		})
		play(s)
		cancel()
		s.others.Wait()
	})
}

func (s *testNetwork) log(who, text string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.lines = append(s.lines, fmt.Sprintf("%g %s: %s", time.Since(s.began).Seconds(), who, text))
}

// logged returns the log lines of one source until now. An empty name selects all lines.
func (s *testNetwork) logged(who string) (lines []string) {
	synctest.Wait()
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, l := range s.lines {
		if _, rest, _ := strings.Cut(l, " "); strings.HasPrefix(rest, who) {
			lines = append(lines, l)
		}
	}
	return lines
}

func (s *testNetwork) want(who string, want ...string) {
	s.Helper()
	if got := s.logged(who); !slices.Equal(got, want) {
		s.Errorf("log of %s:\n\t%s\nwant\n\t%s", who, strings.Join(got, "\n\t"), strings.Join(want, "\n\t"))
	}
}

func (s *testNetwork) dial() net.Conn {
	s.Helper()
	c, err := s.net.DialContext(s.ctx, "tcp", address)
	if err != nil {
		s.Fatal(err)
	}
	return c
}

func (s *testNetwork) client(ctx context.Context) error {
	return Client{Say: func(text string) { s.log("client", text) }, Dial: s.net.DialContext}.Run(ctx, address)
}

func TestServerSleepsForAMinute(t *testing.T) {
	withServer(t, Server{Sleep: time.Minute}, func(s *testNetwork) {
		err := s.client(s.ctx)
		dead, ok := errors.AsType[*DeadError](err)
		if !ok || dead.Evidence.Silence != 19*time.Second || dead.Evidence.Probes != 3 {
			t.Errorf("%v: %+v", err, dead)
		}
		s.want("client",
			"10 client: sending heartbeat #1", "13 client: sending heartbeat #2", "16 client: sending heartbeat #3",
			"19 client: connection dead")
		s.want("server",
			"10 server 1: received 1028 bytes", "13 server 1: received 1028 bytes", "16 server 1: received 1028 bytes",
			"19 server 1: client closed")
	})
}

func TestServerSleepsForFiveSeconds(t *testing.T) {
	withServer(t, Server{Sleep: 5 * time.Second}, func(s *testNetwork) {
		ctx, cancel := context.WithTimeout(s.ctx, 40*time.Second)
		defer cancel()
		if err := s.client(ctx); !errors.Is(err, context.DeadlineExceeded) {
			t.Errorf("%v", err)
		}
		s.want("client",
			"10 client: sending heartbeat #1", "13 client: sending heartbeat #2",
			"15 client: received heartbeat, make heartbeats to 0", "18 client: received heartbeat, make heartbeats to 0",
			"28 client: sending heartbeat #1", "31 client: sending heartbeat #2",
			"33 client: received heartbeat, make heartbeats to 0", "36 client: received heartbeat, make heartbeats to 0")
	})
}

// While the PONG for one client is delayed, the server still handles its other messages, and those
// of other clients.
func TestSleepDelaysOnlyThePong(t *testing.T) {
	withServer(t, Server{Sleep: time.Minute}, func(s *testNetwork) {
		first, second := s.dial(), s.dial()
		defer first.Close()
		defer second.Close()
		first.Write(AppendMessage(nil, Ping))
		time.Sleep(time.Second)
		first.Write(AppendMessage(nil, Type1))
		synctest.Wait()
		second.Write(append(AppendMessage(nil, Type2), AppendMessage(nil, Type1)[:600]...))
		time.Sleep(time.Second)
		second.Write(AppendMessage(nil, Type1)[600:])
		s.want("server",
			"0 server 1: received 1028 bytes", "1 server 1: received 1028 bytes", "1 server 1: process MSG_TYPE1",
			"1 server 2: received 1028 bytes", "1 server 2: process MSG_TYPE2",
			"2 server 2: received 1028 bytes", "2 server 2: process MSG_TYPE1")
	})
}

// If a client's host has vanished, the server detects that with PINGs.
func TestServerDetectsVanishedClient(t *testing.T) {
	withServer(t, Server{}, func(s *testNetwork) {
		conn := s.dial()
		defer conn.Close()
		time.Sleep(5 * time.Second)
		conn.Write(AppendMessage(nil, Type1))
		synctest.Wait()
		s.net.Cut(address)
		time.Sleep(time.Minute)
		s.want("server",
			"5 server 1: received 1028 bytes", "5 server 1: process MSG_TYPE1",
			"25 server 1: sending heartbeat #1", "28 server 1: sending heartbeat #2", "31 server 1: sending heartbeat #3",
			"34 server 1: connection dead")
	})
}

// A client answers a PING with a PONG.
func TestClientAnswers(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		ctx, cancel := context.WithCancel(t.Context())
		var lines []string
		done := make(chan error)
		go func() {
			done <- Client{Say: func(text string) { lines = append(lines, text) },
				Dial: func(context.Context, string, string) (net.Conn, error) { return theirs, nil }}.Run(ctx, "")
		}()
		ours.Write(AppendMessage(nil, Ping))
		got := make([]byte, MessageSize)
		for n := 0; n < len(got); {
			k, err := ours.Read(got[n:])
			if err != nil {
				t.Fatal(err)
			}
			n += k
		}
		cancel()
		if err := <-done; !errors.Is(err, context.Canceled) || string(got) != string(AppendMessage(nil, Pong)) {
			t.Errorf("%v, answered % x…", err, got[:4])
		}
		if !slices.Equal(lines, []string{"received MSG_PING, send MSG_PONG"}) {
			t.Errorf("%q", lines)
		}
	})
}

// The lesson's own client treats a PING as a PONG and does not answer it. So the server sends no
// PING while that client is alive, however late its own answers are.
func TestLessonClientGetsNoPing(t *testing.T) {
	for _, sleep := range []time.Duration{0, 5 * time.Second, 8900 * time.Millisecond} {
		t.Run(sleep.String(), func(t *testing.T) {
			withServer(t, Server{Sleep: sleep}, func(s *testNetwork) {
				conn := s.dial()
				defer conn.Close()
				unanswered, timeout := 0, 10*time.Second
				for time.Since(s.began) < 10*time.Minute {
					conn.SetReadDeadline(time.Now().Add(timeout))
					n, err := conn.Read(make([]byte, 4096))
					if n > 0 {
						unanswered, timeout = 0, 10*time.Second
						continue
					}
					if unanswered++; unanswered > 3 || !errors.Is(err, context.DeadlineExceeded) && !isTimeout(err) {
						t.Fatalf("the client closes the connection after %v: %v", time.Since(s.began), err)
					}
					conn.Write(AppendMessage(nil, Ping))
					timeout = 3 * time.Second
				}
				for _, line := range s.logged("server") {
					if !strings.HasSuffix(line, "received 1028 bytes") && !strings.HasSuffix(line, "received MSG_PING, send MSG_PONG") {
						t.Errorf("%s", line)
					}
				}
			})
		})
	}
}

func isTimeout(err error) bool {
	timeout, ok := errors.AsType[net.Error](err)
	return ok && timeout.Timeout()
}

// Invalid data closes the connection, at either end. The error has the received type.
func TestInvalidData(t *testing.T) {
	withServer(t, Server{}, func(s *testNetwork) {
		conn := s.dial()
		defer conn.Close()
		conn.Write([]byte("GET / HTTP/1.1\r\n"))
		s.want("server", "0 server 1: unknown message type (1195725856, 47 45 54 20)")
		if _, err := conn.Read(make([]byte, 1)); err == nil {
			t.Error("the server keeps the connection open")
		}
	})
	synctest.Test(t, func(t *testing.T) {
		ours, theirs := net.Pipe()
		go ours.Write([]byte("INFO {}"))
		err := Client{Dial: func(context.Context, string, string) (net.Conn, error) { return theirs, nil }}.Run(t.Context(), "")
		if _, ok := errors.AsType[*TypeError](err); !ok {
			t.Error(err)
		}
		ours.Close()
	})
}

// If a client sends PINGs but does not read, the server closes its connection. Other clients are
// served.
func TestClientThatDoesNotRead(t *testing.T) {
	withServer(t, Server{}, func(s *testNetwork) {
		flood := s.dial()
		defer flood.Close()
		s.others.Go(func() {
			for {
				if _, err := flood.Write(AppendMessage(nil, Ping)); err != nil {
					return
				}
			}
		})
		time.Sleep(time.Second)
		if err := s.ctx.Err(); err != nil {
			t.Fatal(err)
		}
		other := s.dial()
		defer other.Close()
		other.Write(AppendMessage(nil, Ping))
		got := make([]byte, 4)
		if _, err := other.Read(got); err != nil || got[3] != 2 {
			t.Errorf("% x, %v", got, err)
		}
		time.Sleep(3 * time.Second)
		lines := s.logged("server 1")
		if last := lines[len(lines)-1]; !strings.HasPrefix(last, "3 server 1: lesson: send MSG_PONG: ") {
			t.Errorf("%s", last)
		}
	})
}

func TestTooManyClients(t *testing.T) {
	withServer(t, Server{}, func(s *testNetwork) {
		for range maxClients {
			conn := s.dial()
			defer conn.Close()
		}
		synctest.Wait()
		last := s.dial()
		if n, err := last.Read(make([]byte, 1)); n != 0 || err == nil {
			t.Errorf("client 65 was accepted")
		}
		s.want("server", "0 server 65: refused: 64 clients are connected")
		last.Close()
	})
}

// The number of delayed PONGs is limited.
func TestDelayedPongsAreLimited(t *testing.T) {
	now := time.Now()
	p := newEndpoint(clientSchedule(1), time.Minute, now)
	for range maxPongsDue {
		if todo := p.handleMessage(Ping, now); todo != nil {
			t.Fatalf("%v", todo)
		}
	}
	if todo := p.handleMessage(Ping, now); len(todo) != 1 || todo[0].log != "MSG_PING not answered: 64 answers are already waiting" {
		t.Errorf("%v", todo)
	}
}

func TestScales(t *testing.T) {
	for _, bad := range []string{"0", "-1", "NaN", "+Inf", "1e-12", "1e9"} {
		var scale float64
		fmt.Sscan(bad, &scale)
		if err := CheckScale(scale); !errors.Is(err, ErrScale) {
			t.Errorf("%s: %v", bad, err)
		}
	}
	withServer(t, Server{Sleep: 5 * time.Second, Scale: 0.1}, func(s *testNetwork) {
		ctx, cancel := context.WithTimeout(s.ctx, 1600*time.Millisecond)
		defer cancel()
		Client{Scale: 0.1, Say: func(text string) { s.log("client", text) }, Dial: s.net.DialContext}.Run(ctx, address)
		s.want("client", "1 client: sending heartbeat #1", "1.3 client: sending heartbeat #2", "1.5 client: received heartbeat, make heartbeats to 0")
	})
}

func TestConnectError(t *testing.T) {
	refusing := fmt.Sprint("127.0.0.1:", testenv.Port(t))
	if err := (Client{}).Run(t.Context(), refusing); err == nil || !strings.HasSuffix(err.Error(), "is a server running there?") {
		t.Error(err)
	}
}

// serve starts a server on a real socket. stop stops it.
func serve(t *testing.T, s Server) (address string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	ctx, cancel := context.WithCancel(t.Context())
	var serving sync.WaitGroup
	serving.Go(func() { s.Serve(ctx, l) })
	return l.Addr().String(), func() { cancel(); serving.Wait() }
}
