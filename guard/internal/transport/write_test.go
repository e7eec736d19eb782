package transport

import (
	"io"
	"net"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testsupport/testenv/virtualtime"
)

// endOnlyHost is a Host for a transport that is never watched.
type endOnlyHost struct{ Host }

func (endOnlyHost) OnEnd(*Conn, Ending) {}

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
func TestRefusedWriteIsNotCounted(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		const login = "CONNECT {}\r\n"
		socket, server := net.Pipe()
		defer server.Close()
		go func() { _, _ = io.CopyN(io.Discard, server, int64(len(login))) }()
		c := New(endOnlyHost{}, NewClient(Config{Options: &nats.Options{}}), Dialled{Conn: socket})
		_, _ = io.WriteString(c, login)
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

// nats.go ignores that the write of a PING has timed out. The server then has nothing to answer, so a stale transport must
// not wait for that PONG.
func TestRefusedPingIsNotSent(t *testing.T) {
	virtualtime.Test(t, func(t *testing.T) {
		socket, server := net.Pipe()
		defer server.Close()
		c := New(endOnlyHost{}, NewClient(Config{Options: &nats.Options{}}), Dialled{Conn: socket})
		flush := func(text string, serverReads bool) {
			if serverReads {
				go func() { _, _ = io.CopyN(io.Discard, server, int64(len(text))) }()
			}
			_ = c.SetWriteDeadline(time.Now().Add(time.Second))
			_, _ = io.WriteString(c, text)
		}
		flush("CONNECT {}\r\n", true)
		for _, serverReads := range []bool{false, true} {
			ctx := pingContext{conn: c, ping: c.pings.add(time.Now())}
			flush("PING\r\n", serverReads)
			ctx.Done()
			if got := c.pings.hasSentInSilence(c.Activity); got != serverReads {
				t.Errorf("the server reads: %v, but the PING counts as sent: %v", serverReads, got)
			}
		}
	})
}
