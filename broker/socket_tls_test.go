package broker

import (
	"bytes"
	"context"
	"crypto/tls"
	"fmt"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/internal/testkit/pki"
)

// dialTLS connects to a broker with HandshakeFirst.
func dialTLS(t *testing.T, b *Broker, cfg *tls.Config) *tls.Conn {
	t.Helper()
	conn, err := tls.Dial("tcp", b.Addr().String(), cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { conn.Close() })
	return conn
}

// A client that reads slowly gets every byte once and in order. The socket accepts only parts of
// TLS records, and PINGs are sent before queued messages.
func TestTLSCarriesEveryByte(t *testing.T) {
	ca := pki.New(t)
	b := startTest(t, Config{
		TLS:          &TLS{Config: ca.Server("127.0.0.1"), HandshakeFirst: true},
		PingInterval: 20 * time.Millisecond, PingMax: 1000,
	})
	slow := dialTLS(t, b, ca.Client())
	rawFlush(t, slow, "CONNECT {\"verbose\":false}\r\nSUB x 1\r\n")
	pub := dialTLS(t, b, ca.Client())
	rawFlush(t, pub, "CONNECT {\"verbose\":false}\r\n")
	var want bytes.Buffer
	for i := range 300 {
		size := 1 << (i % 18)
		payload := strings.Repeat(string(rune('a'+i%26)), size)
		fmt.Fprintf(&want, "MSG x 1 %d\r\n%s\r\n", size, payload)
		if _, err := fmt.Fprintf(pub, "PUB x %d\r\n%s\r\n", size, payload); err != nil {
			t.Fatal(err)
		}
	}
	rawFlush(t, pub, "PUB x 3\r\nend\r\n")
	want.WriteString("MSG x 1 3\r\nend\r\n")
	var got []byte
	for part := make([]byte, 7000); !bytes.Contains(got[max(len(got)-20, 0):], []byte("end\r\n")); {
		n, err := slow.Read(part)
		if err != nil {
			t.Fatalf("%v after %d of %d bytes", err, len(got), want.Len())
		}
		got = append(got, part[:n]...)
	}
	got = bytes.ReplaceAll(got, []byte("PING\r\n"), nil)
	if !bytes.Equal(got, want.Bytes()) {
		t.Errorf("received %d bytes that differ from the %d sent", len(got), want.Len())
	}
}

// After a reload, new clients get the new certificate. Connected clients stay connected.
func TestCertificatesAreRenewed(t *testing.T) {
	old, fresh := pki.New(t), pki.New(t)
	cfg := Config{TLS: &TLS{Config: old.Server("127.0.0.1"), HandshakeFirst: true}}
	b := startTest(t, cfg)
	first := dialTLS(t, b, old.Client())
	rawFlush(t, first, "CONNECT {\"verbose\":false}\r\nSUB x 1\r\n")
	cfg = b.settings.Load().cfg
	cfg.TLS = &TLS{Config: fresh.Server("127.0.0.1"), HandshakeFirst: true}
	if err := b.Reload(cfg); err != nil {
		t.Fatal(err)
	}
	second := dialTLS(t, b, fresh.Client())
	rawFlush(t, second, "CONNECT {\"verbose\":false}\r\nPUB x 2\r\nhi\r\n")
	got := make([]byte, len("MSG x 1 2\r\nhi\r\n"))
	if _, err := io.ReadFull(first, got); err != nil || string(got) != "MSG x 1 2\r\nhi\r\n" {
		t.Errorf("got %q (%v)", got, err)
	}
	if conn, err := tls.Dial("tcp", b.Addr().String(), old.Client()); err == nil {
		conn.Close()
		t.Error("the broker still uses the old certificate")
	}
}

// A client that sends nothing, or half of its first TLS message, is disconnected in time and delays
// no other client.
func TestHalfHandshakes(t *testing.T) {
	ca := pki.New(t)
	startWithIdle := func(timeout time.Duration) (b *Broker, idle []net.Conn) {
		b = startTest(t, Config{TLS: &TLS{Config: ca.Server("127.0.0.1"), HandshakeFirst: true, Timeout: timeout}})
		for i := range 100 {
			conn, err := net.Dial("tcp", b.Addr().String())
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { conn.Close() })
			if i%2 == 0 {
				_, _ = io.WriteString(conn, "\x16\x03\x01\x02\x00\x01")
			}
			idle = append(idle, conn)
		}
		return b, idle
	}
	_, idle := startWithIdle(50 * time.Millisecond)
	for _, conn := range idle {
		_ = conn.SetReadDeadline(time.Now().Add(testPatience))
		if got, err := io.ReadAll(conn); len(got) > 0 || err != nil && isTimeout(err) {
			t.Fatalf("got %q (%v), want the end of the stream", got, err)
		}
	}
	b, _ := startWithIdle(2 * testPatience)
	rawFlush(t, dialTLS(t, b, ca.Client()), "CONNECT {\"verbose\":false}\r\n")
	ctx, cancel := context.WithTimeout(context.Background(), testPatience)
	defer cancel()
	if err := b.Shutdown(ctx); err != nil {
		t.Error(err)
	}
}
