package faultproxy

import (
	"context"
	"fmt"
	"net"
	"sync"

	"vigil/internal/base/wait"
	"vigil/internal/protocol/wire"
)

// publisherConn is the connection of Publish. It reads and answers PINGs even while it is idle. The
// connection is a pipe, so unread data would block the broker's write, and with it the broker's Stop.
type publisherConn struct {
	// Fixed after construction.
	conn   net.Conn
	texts  chan []byte   // for writeLoop
	pinged chan struct{} // has an element while a PING of the broker needs a PONG
	ponged chan struct{} // has an element when the PONG for an exchange has arrived
	ended  chan struct{} // closed when readLoop has ended
	loops  sync.WaitGroup

	err error // why readLoop has ended; set before ended is closed
}

func newPublisherConn(conn net.Conn) *publisherConn {
	c := &publisherConn{
		conn:   conn,
		texts:  make(chan []byte),
		pinged: make(chan struct{}, 1),
		ponged: make(chan struct{}, 1),
		ended:  make(chan struct{}),
	}
	// These goroutines end when the connection is closed, from either side. close waits for them.
	c.loops.Go(func() {
		c.err = c.readLoop()
		_ = conn.Close()
		close(c.ended)
	})
	c.loops.Go(c.writeLoop)
	return c
}

// exchange sends text, and waits until the broker has processed it. After an error, the caller must close
// the connection.
func (c *publisherConn) exchange(ctx context.Context, text []byte) error {
	stop := context.AfterFunc(ctx, func() { _ = c.conn.Close() })
	defer stop()
	select {
	case c.texts <- append(text, wire.PingLine...):
	case <-c.ended:
		return c.err
	}
	select {
	case <-c.ponged:
		return nil
	case <-c.ended:
		return c.err
	}
}

// readLoop reads until the connection ends or the broker sends -ERR.
func (c *publisherConn) readLoop() error {
	reader := wire.Reader{From: c.conn, Parser: wire.Parser{Side: wire.FromBroker}}
	var op wire.Op
	for {
		if err := reader.Next(&op); err != nil {
			return err
		}
		switch op.Kind {
		case wire.Ping:
			wait.Signal(c.pinged)
		case wire.Pong:
			wait.Signal(c.ponged)
		case wire.Err:
			return fmt.Errorf("the broker sent %s", op.Arg)
		}
	}
}

// writeLoop does all writes. It ignores their errors, because readLoop then fails, too, and may find an
// -ERR with the reason.
func (c *publisherConn) writeLoop() {
	for {
		select {
		case text := <-c.texts:
			_, _ = c.conn.Write(text)
		case <-c.pinged:
			_, _ = c.conn.Write([]byte(wire.PongLine))
		case <-c.ended:
			return
		}
	}
}

func (c *publisherConn) hasEnded() bool {
	select {
	case <-c.ended:
		return true
	default:
		return false
	}
}

func (c *publisherConn) close() {
	_ = c.conn.Close()
	c.loops.Wait()
}
