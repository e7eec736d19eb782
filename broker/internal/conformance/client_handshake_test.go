package conformance

import (
	"context"
	"errors"
	"io"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/broker"
	"vigil/internal/testkit/memnet"
)

// A connection is closed without an -ERR if its first operation is not complete in time,
// whatever it has sent.
func TestHandshakeDeadline(t *testing.T) {
	for _, shape := range []struct {
		name, begin, drip string
	}{
		{"silent", "", ""},
		{"half a CONNECT", `CONNECT {"verbose":`, ""},
		{"half a message", "PUB a 1000000\r\n" + strings.Repeat("x", 1000), ""},
		{"a byte each second", "", "CONNECT {          "},
		{"blank lines have no end", "", "PING               "},
	} {
		t.Run(shape.name, func(t *testing.T) {
			cfg := broker.Config{HandshakeTimeout: 7 * time.Second}
			bubble(t, cfg, func(t *testing.T, n *memnet.Network) {
				c := dialMem(t, n)
				defer c.Conn.Close()
				start := time.Now()
				c.write(shape.begin)
				var drip sync.WaitGroup
				drip.Go(func() { // ends when it has sent all
					for i := range len(shape.drip) {
						c.write(shape.drip[i : i+1])
						time.Sleep(time.Second)
					}
				})
				_ = c.Conn.SetReadDeadline(time.Now().Add(time.Minute))
				got, err := io.ReadAll(c.In)
				if took := time.Since(start); took != 7*time.Second {
					t.Errorf("closed after %v (%v), want 7s", took, err)
				}
				if text := strings.ReplaceAll(string(got), "PING\r\n", ""); text != "" {
					t.Errorf("got %q", text)
				}
				drip.Wait()
			})
		})
	}
}

// Any complete operation ends the handshake. A negative timeout means no timeout.
func TestHandshakeIsOver(t *testing.T) {
	for _, shape := range []struct {
		cfg   broker.Config
		first string
	}{
		{broker.Config{}, "PONG\r\n"},
		{broker.Config{}, "UNSUB 1\r\nCONN"},
		{broker.Config{HandshakeTimeout: -1}, "CONN"},
	} {
		bubble(t, shape.cfg, func(t *testing.T, n *memnet.Network) {
			c := dialMem(t, n)
			defer c.Conn.Close()
			c.write(shape.first)
			_ = c.Conn.SetReadDeadline(time.Now().Add(20 * time.Second))
			_, err := io.ReadAll(c.In)
			if !errors.Is(err, context.DeadlineExceeded) && !strings.Contains(err.Error(), "timeout") {
				t.Errorf("%q: ended with %v", shape.first, err)
			}
		})
	}
}
