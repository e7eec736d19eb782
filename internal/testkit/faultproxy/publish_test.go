package faultproxy

import (
	"context"
	"errors"
	"net"
	"testing"
)

// endingConn ends the context while it is read, and then fails.
type endingConn struct {
	net.Conn
	end context.CancelFunc
}

func (endingConn) Write(b []byte) (int, error)  { return len(b), nil }
func (endingConn) Close() error                 { return nil }
func (c endingConn) Read(b []byte) (int, error) { c.end(); return 0, net.ErrClosed }

type endingBackend struct {
	Backend
	conn net.Conn
}

func (b endingBackend) InProcessConn() (net.Conn, error) { return b.conn, nil }

// The context of Publish ends while the publisher closes its connection.
func TestPublishEndsWithItsContext(t *testing.T) {
	for range 1000 {
		ctx, cancel := context.WithCancel(t.Context())
		client, server := net.Pipe()
		var p publisher
		err := p.publish(ctx, endingBackend{conn: endingConn{client, cancel}}, Login{}, "a", nil)
		if !errors.Is(err, context.Canceled) || !errors.Is(err, net.ErrClosed) {
			t.Fatal(err)
		}
		server.Close()
	}
}
