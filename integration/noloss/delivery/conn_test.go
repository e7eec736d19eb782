//go:build slow

package delivery_test

import (
	"fmt"
	"io"
	"net"
	"strconv"
	"strings"
	"sync"
	"time"

	"vigil/internal/testenv"
	"vigil/internal/testenv/rawconn"
)

// conn is a connection that speaks the NATS protocol itself. Only one goroutine may read.
type conn struct {
	*rawconn.Conn
	socket        *splitConn
	subscriptions map[string]*subscription // by SID
	ended         map[string]string        // descriptions of the subscriptions that have ended, by SID
}

// splitConn can write in two parts. The reader answers the server's PINGs, and its PONG must not come between them.
type splitConn struct {
	net.Conn
	writing sync.Mutex
}

func (c *splitConn) Write(b []byte) (int, error) {
	c.writing.Lock()
	defer c.writing.Unlock()
	return c.Conn.Write(b)
}

func (c *splitConn) writeSplit(text string, cut int) error {
	c.writing.Lock()
	defer c.writing.Unlock()
	_ = c.SetWriteDeadline(time.Now().Add(testenv.Patience))
	if _, err := io.WriteString(c.Conn, text[:cut]); err != nil {
		return err
	}
	_, err := io.WriteString(c.Conn, text[cut:])
	return err
}

func dial(addr string) (*conn, error) {
	c, err := net.Dial("tcp", addr)
	if err != nil {
		return nil, err
	}
	socket := &splitConn{Conn: c}
	nc := &conn{Conn: rawconn.New(socket), socket: socket, subscriptions: map[string]*subscription{}, ended: map[string]string{}}
	if err := nc.Send("CONNECT {\"verbose\":false}\r\nPING\r\n"); err != nil {
		return nc, err
	}
	return nc, nc.untilPong()
}

// untilPong records the messages that arrive before the next PONG.
func (c *conn) untilPong() error {
	for {
		line, err := c.Line()
		if err != nil {
			return err
		}
		f := strings.Fields(line)
		switch f[0] {
		case "PONG":
			return nil
		case "MSG":
			err = c.addCopy(f)
		case "INFO":
		default:
			err = fmt.Errorf("the broker sent %q", line)
		}
		if err != nil {
			return err
		}
	}
}

// addCopy records a received message.
func (c *conn) addCopy(f []string) error {
	size, err := strconv.Atoi(f[len(f)-1])
	if err != nil || len(f) != 4 {
		return fmt.Errorf("the broker sent %q", f)
	}
	payload := make([]byte, size+2)
	if _, err := io.ReadFull(c.In, payload); err != nil {
		return err
	}
	var m message
	if _, err := fmt.Sscan(string(payload), &m.p, &m.n); err != nil || m.p < 0 || m.p >= publishers {
		return fmt.Errorf("payload %.40q: %w", payload, err)
	}
	if want := subjectOf(m.p, m.n); f[1] != want {
		return fmt.Errorf("message %d of %d arrived on %s, want %s", m.n, m.p, f[1], want)
	}
	s := c.subscriptions[f[2]]
	if s == nil {
		return fmt.Errorf("message %d of %d arrived for the subscription %s after its end (%s)", m.n, m.p, f[2], c.ended[f[2]])
	}
	s.copies = append(s.copies, m)
	return nil
}
