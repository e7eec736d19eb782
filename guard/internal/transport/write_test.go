package transport

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/testsupport/testenv/virtualtime"
)

// endOnlyHost is a Host for a transport that is never watched.
type endOnlyHost struct{ Host }

func (endOnlyHost) OnEnd(*Conn, Ending) {}
func (endOnlyHost) OnStillStale()       {}

// A write blocks right after Connect. It holds nats.go's lock, so the client cannot get its drain signal before the loss.
func TestWriteIsHeldBeforeTheDrainSignal(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const login, message = "CONNECT {}\r\n", "PUB a 1\r\nx\r\n"
		socket, server := net.Pipe()
		go func() {
			defer server.Close()
			_, _ = io.CopyN(io.Discard, server, int64(len(login)+3))
		}()
		client := NewClient(Config{Options: &nats.Options{AllowReconnect: true}})
		c := New(endOnlyHost{}, client, Dialled{Conn: socket})
		_, _ = io.WriteString(c, login)
		_ = c.SetDeadline(time.Time{})
		_, err := io.WriteString(c, message)
		if err != nil || string(c.unsent()) != message {
			t.Errorf("%q is unsent: %v", c.unsent(), err)
		}
	})
}

// A write that times out before its first byte leaves the socket open. The watcher compares the positions of later PINGs with
// the bytes that the kernel has got.
func TestDiscardedWriteIsNotCounted(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := loggedIn(t, &nats.Options{})
		_ = c.SetWriteDeadline(time.Now().Add(time.Second))
		_, err := io.WriteString(c, "PUB a 1\r\nx\r\n")
		if !isTimeout(err) || c.HasEnded() {
			t.Fatalf("the write ended with %v, and the transport with %v", err, c.EndLoss())
		}
		if counted, sent := c.out.bytes.Load(), c.Activity.Sent.Load(); counted != sent {
			t.Errorf("%d bytes are counted, but the socket has got %d", counted, sent)
		}
	})
}

// loggedIn returns a plain transport whose server reads nothing after the login.
func loggedIn(t *testing.T, options *nats.Options) *Conn {
	const login = "CONNECT {}\r\n"
	socket, server := net.Pipe()
	t.Cleanup(func() { server.Close() })
	go func() { _, _ = io.CopyN(io.Discard, server, int64(len(login))) }()
	c := New(endOnlyHost{}, NewClient(Config{Options: options}), Dialled{Conn: socket})
	_, _ = io.WriteString(c, login)
	_ = c.SetDeadline(time.Time{})
	return c
}

// nats.go ignores the error of a write with a PING. Its messages must be kept, or a later PONG would
// confirm them although they were never sent.
func TestWriteWithPingIsNotDiscarded(t *testing.T) {
	const message = "PUB a 4\r\nPING\r\n"
	for _, isHeldFull := range []bool{false, true} {
		virtualtime.Test(t, func(t *testing.T) {
			c := loggedIn(t, &nats.Options{AllowReconnect: true, ReconnectBufSize: 1})
			if isHeldFull {
				makeStale(c)
				_, _ = io.WriteString(c, "PONG\r\n")
			}
			write := func(text string) error {
				_ = c.SetWriteDeadline(time.Now().Add(time.Second))
				_, err := io.WriteString(c, text)
				return err
			}
			if err := write(message); !isTimeout(err) || c.HasEnded() {
				t.Fatalf("a payload counts as a PING: %v", err)
			}
			if !isHeldFull {
				time.AfterFunc(2*time.Second, func() { makeStale(c) })
			}
			err := write(message + "PING\r\n")
			if err != nil || string(c.unsent()) != message {
				t.Errorf("%q is unsent: %v", c.unsent(), err)
			}
			if c.HasEnded() {
				t.Errorf("the transport has ended with %v", c.EndLoss())
			}
		})
	}
}

// Without reconnects, writes are not held. The host may keep the stale transport for minutes, and
// nats.go cannot close it while the write has its lock.
func TestWriteWithPingHasALimit(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		c := loggedIn(t, &nats.Options{})
		r := recovery{conn: c, loss: &connection.Loss{At: time.Now()}}
		go func() {
			for i := 0; i < 60 && !c.HasEnded(); i++ {
				time.Sleep(time.Second)
				r.poll(connection.TCPEvidence{})
			}
		}()
		deadline := time.Now().Add(time.Second)
		_ = c.SetWriteDeadline(deadline)
		_, err := io.WriteString(c, "PING\r\n")
		late := time.Since(deadline)
		if err == nil || late < lines.MaxSearch || late > lines.MaxSearch+2*time.Second {
			t.Errorf("the write has ended %v after its deadline: %v", late, err)
		}
	})
}

// makeStale makes c hold its writes, as if it had been stale for a long time.
func makeStale(c *Conn) {
	c.stale.Store(&staleness{loss: new(connection.Loss)})
	c.startHolding()
}

// nats.go's deadline ends the write of the held data. TLS could never send the rest, so the next
// transport must get it.
func TestTimeoutAboveTLSEndsTheRelease(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const message = "PUB a 1\r\nx\r\n"
		c := loggedIn(t, &nats.Options{AllowReconnect: true})
		c.out.isAboveTLS = true
		makeStale(c)
		_, _ = io.WriteString(c, message)
		time.AfterFunc(time.Second, func() { _ = c.SetWriteDeadline(time.Now()) })
		c.release()
		if !c.HasEnded() || string(c.unsent()) != message {
			t.Errorf("%q is unsent, and the transport has ended with %v", c.unsent(), c.EndLoss())
		}
	})
}
