package load

import (
	"bufio"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"strings"
	"time"
)

// SetupTimeout limits every operation that is not measured, such as a handshake. In a measured round, it is the maximum
// time without a delivery.
const SetupTimeout = 10 * time.Second

// Conn is a connection of the load generator to a broker. Its lines are read one at a time until a [Receiver] takes
// it over.
type Conn struct {
	net.Conn
	Lines *bufio.Reader
}

// lineBuffer is the size of the buffer for the first lines, in bytes. It is small, because there may be tens of
// thousands of connections.
const lineBuffer = 512

// Dial connects to addr, which is host:port or the URL of a WebSocket, and does the handshake of the protocol d. subscriber
// is true if the connection will subscribe. When Dial returns, the connection has no deadline.
func Dial(ctx context.Context, d Dialect, addr string, subscriber bool) (*Conn, error) {
	var nc net.Conn
	var err error
	if strings.HasPrefix(addr, webSocketScheme) {
		nc, err = dialWebSocket(ctx, addr)
	} else {
		dialer := net.Dialer{Timeout: SetupTimeout, KeepAlive: -1}
		nc, err = dialer.DialContext(ctx, "tcp", addr)
	}
	if err != nil {
		return nil, err
	}
	c := &Conn{Conn: nc, Lines: bufio.NewReaderSize(nc, lineBuffer)}
	if err := c.WithDeadline(SetupTimeout, func() error { return d.handshake(c, subscriber) }); err != nil {
		_ = nc.Close()
		return nil, fmt.Errorf("handshake: %w", err)
	}
	return c, nil
}

// startTLS does the TLS handshake. It does not verify the certificate, because the bench has started the broker itself.
func (c *Conn) startTLS() error {
	secure := tls.Client(c.Conn, &tls.Config{InsecureSkipVerify: true})
	if err := secure.Handshake(); err != nil {
		return err
	}
	c.Conn = secure
	c.Lines.Reset(secure)
	return nil
}

// WithDeadline runs f with a deadline on the connection.
func (c *Conn) WithDeadline(d time.Duration, f func() error) error {
	if err := c.SetDeadline(time.Now().Add(d)); err != nil {
		return err
	}
	if err := f(); err != nil {
		return err
	}
	return c.SetDeadline(time.Time{})
}

// ReadLine reads a line and returns it without the line end.
func (c *Conn) ReadLine() (string, error) {
	text, err := c.Lines.ReadString('\n')
	if err != nil {
		return "", NoEOF(err)
	}
	return strings.TrimRight(text, "\r\n"), nil
}

// WriteString writes text.
func (c *Conn) WriteString(text string) error {
	_, err := io.WriteString(c.Conn, text)
	return err
}

// Subscribe writes subscriptions and waits until they are in effect.
func (c *Conn) Subscribe(d Dialect, subscriptions []byte) error {
	return c.WithDeadline(6*SetupTimeout, func() error {
		if _, err := c.Write(subscriptions); err != nil {
			return fmt.Errorf("subscribe: %w", err)
		}
		if err := d.confirm(c); err != nil {
			return fmt.Errorf("confirm subscriptions: %w", err)
		}
		return nil
	})
}

// NoEOF replaces io.EOF by an error that names the cause.
func NoEOF(err error) error {
	if errors.Is(err, io.EOF) {
		return errors.New("the broker closed the connection")
	}
	return err
}
