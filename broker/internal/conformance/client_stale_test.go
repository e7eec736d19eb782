package conformance

import (
	"context"
	"errors"
	"io"
	"os"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

const memAddress = "broker:4222"

// bubble runs f in virtual time, with a broker on an in-memory network.
func bubble(t *testing.T, cfg broker.Config, f func(t *testing.T, n *memnet.Network)) {
	synctest.Test(t, func(t *testing.T) {
		n := memnet.New()
		l, err := n.Listen(memAddress)
		testenv.Must(t, err)
		cfg.Listener = l
		b, err := broker.Start(cfg)
		testenv.Must(t, err)
		defer func() { // even if f ends the test
			if err := b.Shutdown(context.Background()); err != nil {
				t.Error(err)
			}
		}()
		f(t, n)
	})
}

func dialMem(t *testing.T, n *memnet.Network) *rawClient {
	t.Helper()
	conn, err := n.DialContext(context.Background(), "tcp", memAddress)
	testenv.Must(t, err)
	c := newRaw(t, conn)
	c.expectInfo("greeting", "{}")
	return c
}

// pinged waits for a PING and returns how long that took. It returns false if the
// connection ends or nothing arrives within limit.
func (c *rawClient) pinged(limit time.Duration) (time.Duration, bool) {
	c.t.Helper()
	before := time.Now()
	_ = c.Conn.SetReadDeadline(before.Add(limit))
	line, err := c.In.ReadString('\n')
	if line != "PING\r\n" {
		c.t.Logf("instead of a PING: %q (error %v)", line, err)
		return 0, false
	}
	return time.Since(before), true
}

// The first PING is sent 2 to 2.4 s after CONNECT, even if the client sends data all
// the time.
func TestFirstPing(t *testing.T) {
	for _, talks := range []bool{false, true} {
		bubble(t, broker.Config{}, func(t *testing.T, n *memnet.Network) {
			c := dialMem(t, n)
			var talk sync.WaitGroup
			defer talk.Wait()
			defer c.Conn.Close()
			c.write("CONNECT " + quiet + "\r\n")
			if talks {
				talk.Go(func() { // ends with the connection
					for {
						if _, err := io.WriteString(c.Conn, "PUB a 0\r\n\r\n"); err != nil {
							return
						}
						time.Sleep(100 * time.Millisecond)
					}
				})
			}
			after, ok := c.pinged(time.Minute)
			if !ok || after < 2*time.Second || after > 2400*time.Millisecond {
				t.Errorf("talks %v: first PING after %v (%v), want 2 to 2.4 s", talks, after, ok)
			}
		})
	}
}

// slowProof accepts every client after 3 s.
type slowProof struct{}

func (slowProof) Proves(*broker.Credentials) bool {
	time.Sleep(3 * time.Second)
	return true
}

// No PING is sent before the first PONG, even if CONNECT is late or the login is slow. nats.go would
// fail to connect.
func TestNoPingDuringHandshake(t *testing.T) {
	for name, c := range map[string]struct {
		cfg   broker.Config
		delay time.Duration
	}{
		"late CONNECT": {delay: 3 * time.Second},
		"slow login":   {cfg: broker.Config{AuthTimeout: time.Minute, Users: []broker.User{{Name: "a", Proof: slowProof{}}}}},
	} {
		bubble(t, c.cfg, func(t *testing.T, n *memnet.Network) {
			client := dialMem(t, n)
			defer client.Conn.Close()
			time.Sleep(c.delay)
			client.write("CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"b\"}\r\nPING\r\n")
			if line, err := client.In.ReadString('\n'); line != "PONG\r\n" {
				t.Fatalf("%s: got %q (error %v), want PONG", name, line, err)
			}
			if after, ok := client.pinged(time.Minute); !ok || after < time.Second || after > 2400*time.Millisecond {
				t.Errorf("%s: first PING after %v (%v), want 1 to 2.4 s", name, after, ok)
			}
		})
	}
}

// A client that sends nothing is closed with an -ERR when the next PING is due and
// PingMax PINGs are unanswered. Its subscriptions end then.
func TestSilentClientIsStale(t *testing.T) {
	cfg := broker.Config{PingInterval: 5 * time.Second, PingMax: 3}
	bubble(t, cfg, func(t *testing.T, n *memnet.Network) {
		silent := dialMem(t, n)
		start := time.Now()
		silent.write("SUB a 1\r\n")
		silent.expect("verbose", "+OK")

		_ = silent.Conn.SetReadDeadline(time.Time{})
		var lines []string
		for {
			line, err := silent.In.ReadString('\n')
			if err != nil {
				if !errors.Is(err, io.EOF) {
					t.Errorf("the stream ends with %v", err)
				}
				break
			}
			lines = append(lines, strings.TrimSpace(line))
		}
		silent.Conn.Close()
		if got := strings.Join(lines, ","); got != "PING,PING,PING,PING,-ERR 'Stale Connection'" {
			t.Errorf("got %s, want the first PING, three more and the -ERR", got)
		}
		if took := time.Since(start); took < 20*time.Second || took > 20500*time.Millisecond {
			t.Errorf("closed after %v, want 4 intervals of 5 s", took)
		}

		other := dialMem(t, n)
		defer other.Conn.Close()
		other.ready(quiet)
		other.write("SUB r 1\r\nPUB a r 0\r\n\r\n")
		other.expect("the subscription is gone", "HMSG r 1 33 33")
	})
}

// A client whose connection fails without a FIN or RST is closed, too, and its queue
// group continues without it.
func TestVanishedClientIsStale(t *testing.T) {
	bubble(t, broker.Config{}, func(t *testing.T, n *memnet.Network) {
		gone := dialMem(t, n)
		gone.write("SUB a q 1\r\n")
		gone.expect("verbose", "+OK")
		n.Vanish(gone.Conn.LocalAddr().String())

		time.Sleep(32 * time.Second) // 3 intervals, and lingerFor
		other := dialMem(t, n)
		defer other.Conn.Close()
		other.ready(quiet)
		other.write("SUB r 1\r\nPUB a r 0\r\n\r\n")
		other.expect("the subscription is gone", "HMSG r 1 33 33")
	})
}

// A client without subscriptions has 6 minutes, even if its machine does not answer. TCP then still delivers
// the messages that it has sent during an outage.
func TestSilentPublisherIsKept(t *testing.T) {
	bubble(t, broker.Config{}, func(t *testing.T, n *memnet.Network) {
		pub := dialMem(t, n)
		defer pub.Conn.Close()
		pub.ready(quiet)
		time.Sleep(6*time.Minute - time.Second)

		sub := dialMem(t, n)
		defer sub.Conn.Close()
		sub.ready(quiet)
		sub.write("SUB a 1\r\n")
		sub.flush()
		pub.write("PUB a 0\r\n\r\n")
		sub.expect("the publisher is still connected", "MSG a 1 0")

		lastByte := time.Now()
		_ = pub.Conn.SetReadDeadline(lastByte.Add(time.Hour))
		rest, _ := io.ReadAll(pub.In)
		took := time.Since(lastByte)
		if took < 6*time.Minute || took > 7*time.Minute || !strings.HasSuffix(string(rest), "-ERR 'Stale Connection'\r\n") {
			t.Errorf("closed after %v with %q, want 6 minutes and the -ERR", took, rest)
		}
	})
}

// A publisher may have ended during an outage. Its kernel would answer a PING with a reset, and discard the messages that it
// still has. So the PING comes as late as at nats-server, unless the client has a subscription.
func TestSilentPublisherGetsALatePing(t *testing.T) {
	bubble(t, broker.Config{}, func(t *testing.T, n *memnet.Network) {
		c := dialMem(t, n)
		defer c.Conn.Close()
		c.ready(quiet)
		c.pinged(time.Minute) // the PING after the login
		for _, step := range []struct {
			sent string
			want time.Duration
		}{
			{"PUB a 0\r\n\r\n", 130 * time.Second},
			{"SUB a 1\r\n", 10 * time.Second},
			{"UNSUB 1\r\n", 130 * time.Second},
		} {
			c.write("PONG\r\n" + step.sent)
			after, _ := c.pinged(time.Hour)
			if after.Truncate(time.Second) != step.want {
				t.Errorf("a PING %v after %q, want %v", after, step.sent, step.want)
			}
			time.Sleep(time.Second)
		}
	})
}

// Clients stay connected if they answer PINGs, or if they send other data and never
// answer.
func TestLivingClientsAreKept(t *testing.T) {
	bubble(t, broker.Config{PingInterval: time.Second}, func(t *testing.T, n *memnet.Network) {
		answers, talks := dialMem(t, n), dialMem(t, n)
		end := time.Now().Add(10 * time.Minute)
		done := make(chan error, 2)
		go func() { // ends at the time, which the test waits for
			for time.Now().Before(end) {
				_ = answers.Conn.SetReadDeadline(end)
				line, err := answers.In.ReadString('\n')
				if errors.Is(err, os.ErrDeadlineExceeded) {
					break
				}
				if line != "PING\r\n" {
					done <- errors.New("answers: got " + line)
					return
				}
				answers.write("PONG\r\n")
			}
			done <- nil
		}()
		go func() { // the same
			for time.Now().Before(end) {
				if _, err := io.WriteString(talks.Conn, "PONGxx\r\n"); err != nil {
					done <- err
					return
				}
				time.Sleep(990 * time.Millisecond)
			}
			done <- nil
		}()
		for range 2 {
			if err := <-done; err != nil {
				t.Error(err)
			}
		}
		answers.flush()
		talks.write("PING\r\n")
		talks.expect("greeting", "PONG")
		answers.Conn.Close()
		talks.Conn.Close()
	})
}

// A subscriber that reads slowly but steadily is not a slow consumer: the broker delays its
// publisher. TestSlowlyDrainingConsumerIsKept checks the same with real sockets.
func TestSlowSubscriberDelaysPublisher(t *testing.T) {
	const maxPending = 4 << 20
	bubble(t, broker.Config{MaxPending: maxPending}, func(t *testing.T, n *memnet.Network) {
		n.SetBuffer(64 << 10)
		slow, pub := dialMem(t, n), dialMem(t, n)
		slow.ready(quiet)
		pub.ready(quiet)
		slow.write("SUB a 1\r\n")
		slow.flush()
		load := []byte(strings.Repeat("PUB a 1024\r\n"+strings.Repeat("x", 1024)+"\r\n", 64))
		go func() { // ends with the connection
			for {
				if _, err := pub.Conn.Write(load); err != nil {
					return
				}
			}
		}()
		defer pub.Conn.Close()
		defer slow.Conn.Close()
		buf := make([]byte, 100<<10) // 20 MB/s
		for read := 0; read < 5*maxPending; read += len(buf) {
			time.Sleep(5 * time.Millisecond)
			if _, err := io.ReadFull(slow.In, buf); err != nil {
				t.Fatalf("after %d bytes: %v", read, err)
			}
		}
	})
}

// The first PING is due at a random time near PingInterval. It must not come in addition to the others.
func TestSilentClientGetsPingMaxPings(t *testing.T) {
	t.Parallel()
	bubble(t, broker.Config{PingInterval: 50 * time.Millisecond, PingMax: 2}, func(t *testing.T, n *memnet.Network) {
		for range 20 {
			c := dialMem(t, n)
			_, err := io.WriteString(c.Conn, "CONNECT {\"verbose\":false}\r\n")
			testenv.Must(t, err)
			got, _ := io.ReadAll(c.In)
			if want := "PING\r\nPING\r\n-ERR 'Stale Connection'\r\n"; string(got) != want {
				t.Fatalf("got %q, want %q", got, want)
			}
		}
	})
}
