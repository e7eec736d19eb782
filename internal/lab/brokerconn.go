package lab

import (
	"context"
	"errors"
	"fmt"
	"net"
	"sync"

	"vigil/internal/protocol/wire"
)

// brokerConn connects to a broker, and can connect again after a loss. It does not detect a dead broker itself. The lab
// uses it where detection must not disturb the measurement: for the feed, the receiver and the client without a library.
type brokerConn struct {
	// Fixed after construction.
	dialer net.Dialer
	// onLost is called when a connection was lost, but not after Disconnect. It may be nil.
	onLost func(cause error)

	reading sync.WaitGroup
	writing sync.Mutex // held while data is written

	mu      sync.Mutex
	current *bareConn // guarded by mu: nil while there is no connection
	// lost is the error of the last connection that was lost without Disconnect; guarded by mu. If the feed or the
	// receiver lost a connection, the results of the run are invalid.
	lost   error
	closed bool // guarded by mu: Close was called
}

// connect connects and sends subscribe, which has SUB operations or is empty. Then it calls newHandler, with c.mu held.
// newHandler returns the function that handles each operation from the broker.
func (c *brokerConn) connect(ctx context.Context, security Security, addr, subscribe string, newHandler func() func(*wire.Op)) error {
	s, err := dialBare(ctx, &c.dialer, security, addr, subscribe)
	if err != nil {
		return err
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		_ = s.Conn.Close()
		return context.Canceled
	}
	c.current = s
	handle := newHandler()
	// This goroutine ends when the connection is lost and onLost has returned. Close waits for it.
	c.reading.Go(func() {
		var op wire.Op
		err := s.Next(&op)
		for ; err == nil; err = s.Next(&op) {
			handle(&op)
		}
		_ = s.Conn.Close() // also ends a write
		// The kernel reports the cause of a loss only once. If a writer got it, the lock lets the writer call drop first.
		c.writing.Lock()
		c.drop(s, err)
		c.writing.Unlock()
		if c.onLost != nil && s.lost != nil {
			c.onLost(s.lost)
		}
	})
	return nil
}

// currentConn returns the connection in use, or nil.
func (c *brokerConn) currentConn() *bareConn { c.mu.Lock(); defer c.mu.Unlock(); return c.current }

// write writes to a connection. It does nothing if s is nil.
func (c *brokerConn) write(s *bareConn, data []byte) error {
	if s == nil || len(data) == 0 {
		return nil
	}
	c.writing.Lock()
	defer c.writing.Unlock()
	_, err := s.Conn.Write(data)
	if err != nil && !errors.Is(err, net.ErrClosed) {
		c.drop(s, err)
	}
	return err
}

// drop closes a connection that failed. If the connection is still in use, drop records the cause.
func (c *brokerConn) drop(s *bareConn, cause error) {
	_ = s.Conn.Close()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.current == s {
		c.current, c.lost, s.lost = nil, cause, cause
	}
}

// Disconnect closes the connection. The owner may connect again.
func (c *brokerConn) Disconnect() {
	c.mu.Lock()
	s := c.current
	c.current = nil
	c.mu.Unlock()
	if s != nil {
		_ = s.Conn.Close()
	}
}

// Close disconnects, and waits until all goroutines have ended. From now on, connect fails.
func (c *brokerConn) Close() {
	c.mu.Lock()
	c.closed = true
	c.mu.Unlock()
	c.Disconnect()
	c.reading.Wait()
}

// Failure returns the error of the last connection that was lost without Disconnect, or nil.
func (c *brokerConn) Failure() error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.lost == nil {
		return nil
	}
	return fmt.Errorf("lab: lost the broker: %w", c.lost)
}
