// Package rawconn lets a test send and read the lines of the NATS protocol itself. It does not use package wire, because
// the tests check that package, too.
package rawconn

import (
	"bufio"
	"io"
	"net"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// Conn is a connection to a server. Its methods fail after testenv.Patience. Only one goroutine may read.
type Conn struct {
	net.Conn
	In *bufio.Reader // read from In, not from Conn
}

// New returns a Conn that uses conn.
func New(conn net.Conn) *Conn { return &Conn{Conn: conn, In: bufio.NewReaderSize(conn, 64<<10)} }

// Dial connects to an address or a URL, and sends nothing. The end of the test closes the connection.
func Dial(t testing.TB, address string) *Conn {
	t.Helper()
	if _, rest, isURL := strings.Cut(address, "://"); isURL {
		address = rest
	}
	conn, err := net.DialTimeout("tcp", address, testenv.Patience)
	testenv.Must(t, err)
	t.Cleanup(func() { conn.Close() })
	return New(conn)
}

// Send sends text.
func (c *Conn) Send(text string) error {
	_ = c.SetWriteDeadline(time.Now().Add(testenv.Patience))
	_, err := io.WriteString(c.Conn, text)
	return err
}

// Line returns the next line, with its end. It answers PINGs and skips them, because they may come at any time.
func (c *Conn) Line() (string, error) {
	_ = c.SetReadDeadline(time.Now().Add(testenv.Patience))
	for {
		line, err := c.In.ReadString('\n')
		if err != nil || line != "PING\r\n" {
			return line, err
		}
		_ = c.Send("PONG\r\n") // if the server has closed the connection, the next read fails
	}
}

// Exchange sends text, and reads lines until they contain want.
func (c *Conn) Exchange(t testing.TB, text, want string) {
	t.Helper()
	testenv.Must(t, c.Send(text))
	for got := ""; !strings.Contains(got, want); {
		line, err := c.Line()
		if err != nil {
			t.Fatalf("no %s after %.300q: %v", want, got+line, err)
		}
		got += line
	}
}
