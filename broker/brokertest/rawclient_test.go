package brokertest_test

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"vigil/broker/brokertest"
	"vigil/internal/base/errno"
	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

// testTimeout is the timeout for everything that must happen.
const testTimeout = testenv.Patience

// moment is how long nothing may arrive in tests for silence.
const moment = 100 * time.Millisecond

// rawClient is a client that sends and receives raw bytes, and sees the errors of the kernel.
type rawClient struct {
	*rawconn.Conn
	t *testing.T
	// mayGetFirstPing is set from the login until a PING is read. A broker sends one about 2 s after the login,
	// and it may have left just before a fault.
	mayGetFirstPing bool
}

func address(b *brokertest.Broker) string {
	_, address, _ := strings.Cut(b.URL(), "://")
	return address
}

// dialRaw connects, but sends nothing.
func dialRaw(t *testing.T, b *brokertest.Broker) *rawClient {
	t.Helper()
	return &rawClient{Conn: rawconn.Dial(t, b.URL()), t: t}
}

func wrapRaw(t *testing.T, conn net.Conn) *rawClient {
	t.Cleanup(func() { conn.Close() })
	return &rawClient{Conn: rawconn.New(conn), t: t}
}

// join connects a client with that name, which subscribes to orders.>.
func join(t *testing.T, b *brokertest.Broker, name string) *rawClient {
	t.Helper()
	c := dialRaw(t, b)
	c.handshake(name)
	b.AwaitConnect(t, brokertest.By(name)) // the client can read its PONG before the kit has recorded it
	b.AwaitSubscribers(t, "orders.>", 1, brokertest.By(name))
	return c
}

func (c *rawClient) handshake(name string) {
	c.t.Helper()
	c.wantPrefix("INFO {")
	c.say(fmt.Sprintf("CONNECT {\"name\":%q,\"verbose\":false,\"protocol\":0}\r\nPING\r\nSUB orders.> 1\r\n", name))
	c.want("PONG\r\n")
	c.mayGetFirstPing = true
}

func (c *rawClient) say(text string) {
	c.t.Helper()
	testenv.Must(c.t, c.Send(text))
}

// skipPings reads and answers PINGs until the next data is something else.
func (c *rawClient) skipPings() {
	c.t.Helper()
	for {
		if next, _ := c.In.Peek(1); string(next) != "P" {
			return
		}
		if next, _ := c.In.Peek(2); string(next) != "PI" {
			return
		}
		if line, err := c.In.ReadString('\n'); err != nil || line != "PING\r\n" {
			c.t.Fatalf("read %q, %v; want PING", line, err)
		}
		c.mayGetFirstPing = false
		c.say("PONG\r\n")
	}
}

// want reads exactly text. There may be PINGs between its lines.
func (c *rawClient) want(text string) {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(testTimeout))
	var got []byte
	for line := range strings.Lines(text) {
		c.skipPings()
		part := make([]byte, len(line))
		n, err := io.ReadFull(c.In, part)
		if got = append(got, part[:n]...); err != nil || string(part) != line {
			c.t.Fatalf("read %q, %v; want %q", got, err, text)
		}
	}
}

// wantPrefix reads a line that must begin with prefix.
func (c *rawClient) wantPrefix(prefix string) (line string) {
	c.t.Helper()
	line, err := c.Line()
	if err != nil || !strings.HasPrefix(line, prefix) {
		c.t.Fatalf("read %q, %v; want %s…", line, err, prefix)
	}
	return line
}

// wantSilence checks that neither data nor an error arrives for a moment.
func (c *rawClient) wantSilence() {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(moment))
	got, err := c.In.ReadString('\n')
	if got == "PING\r\n" && c.mayGetFirstPing {
		c.mayGetFirstPing = false
		got, err = c.In.ReadString('\n')
	}
	if got != "" || !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("read %q, %v; want silence", got, err)
	}
}

// wantOnlyPings checks that only PINGs arrive for a moment.
func (c *rawClient) wantOnlyPings() {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(moment))
	c.skipPings()
	if b, err := c.In.ReadByte(); !errors.Is(err, os.ErrDeadlineExceeded) {
		c.t.Fatalf("read %q, %v; want only PINGs", b, err)
	}
}

// wantEnd checks that the connection ends with the wanted error, after nothing but PINGs.
func (c *rawClient) wantEnd(want string, isWanted func(error) bool) {
	c.t.Helper()
	c.Conn.SetReadDeadline(time.Now().Add(testTimeout))
	for {
		line, err := c.In.ReadString('\n')
		if err == nil && line == "PING\r\n" {
			continue
		}
		if line != "" || !isWanted(err) {
			c.t.Fatalf("read %q, %v; want %v", line, err, want)
		}
		return
	}
}

func (c *rawClient) wantFIN() {
	c.t.Helper()
	c.wantEnd("a FIN", func(err error) bool { return errors.Is(err, io.EOF) })
}

func (c *rawClient) wantReset() { c.t.Helper(); c.wantEnd("a reset", errno.IsReset) }

// wantMessage publishes a message and reads it.
func (c *rawClient) wantMessage(b *brokertest.Broker, data string) {
	c.t.Helper()
	b.Publish(c.t, "orders.1", []byte(data))
	c.want(message(data))
}

func message(data string) string { return fmt.Sprintf("MSG orders.1 1 %d\r\n%s\r\n", len(data), data) }

// wantRefused checks that dials are refused.
func wantRefused(t *testing.T, b *brokertest.Broker) {
	t.Helper()
	conn, err := net.DialTimeout("tcp", address(b), testTimeout)
	if !errno.IsRefused(err) {
		if err == nil {
			conn.Close()
		}
		t.Fatalf("dial: %v, want it refused", err)
	}
}
