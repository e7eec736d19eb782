package client

import (
	"context"
	"time"

	"vigil/internal/wire"
)

// controlQueue has the operations that are sent before waiting messages, beginning with CONNECT. core.mu guards it.
type controlQueue struct {
	ops     []byte         // CONNECT, SUB, UNSUB, and PINGs whose PONGs confirm them
	waiters []chan<- error // one for each PING in ops, in order; gets a value when the PONG arrives; may be nil
	pongs   int            // PONGs to send

	// These are encoded when they are written, since they contain the state at that time.
	ping time.Time // when requestPing was called, zero if no PING is requested
	echo bool      // an echo probe is due
}

// enqueue appends operations to the control queue. mu is held.
func (c *conn) enqueue(encode func(dst []byte) []byte) {
	c.control.ops = encode(c.control.ops)
	c.wakeWriter()
}

// confirm sends operations and a PING, and returns when the PONG arrives. The server has then carried out these and all
// earlier operations. If the connection is closed meanwhile, confirm returns the loss.
//
// encode appends the operations, and is called with mu held. confirm sets confirmedAt to the time of the PONG.
func (c *conn) confirm(encode func(dst []byte) []byte) error {
	answered := make(chan error, 1)
	c.core.mu.Lock()
	c.enqueue(func(dst []byte) []byte { return append(encode(dst), wire.PingLine...) })
	c.control.waiters = append(c.control.waiters, answered)
	c.core.mu.Unlock()
	select {
	case <-answered:
		c.login.confirmedAt = c.LastHeard()
		return nil
	case <-c.closed:
		return c.loss
	}
}

// requestPing makes the writer send a PING before the next chunk. mu is held.
func (c *conn) requestPing() {
	if c.control.ping.IsZero() {
		c.control.ping = time.Now()
	}
	c.wakeWriter()
}

// ping is like requestPing, for callers that do not hold mu.
func (c *conn) ping() {
	c.core.mu.Lock()
	defer c.core.mu.Unlock()
	c.requestPing()
}

// wakeWriter makes the writer check the queues if it waits. mu is held.
func (c *conn) wakeWriter() {
	if c.out.writer != writerBusy {
		c.out.writer = writerBusy
		c.out.wake <- struct{}{} // does not block: the writer empties it before it waits again
	}
}

// roundTrip sends a PING after the queued control operations, and reports whether its PONG has arrived.
func (c *conn) roundTrip(ctx context.Context) bool {
	answered := make(chan error, 1)
	c.core.mu.Lock()
	c.enqueue(func(dst []byte) []byte { return append(dst, wire.PingLine...) })
	c.control.waiters = append(c.control.waiters, answered)
	c.core.mu.Unlock()
	select {
	case err := <-answered:
		return err == nil
	case <-c.closed:
	case <-ctx.Done():
	}
	return false
}

// queuePong makes the writer send a PONG.
func (c *conn) queuePong() {
	c.core.mu.Lock()
	defer c.core.mu.Unlock()
	if c.control.pongs < maxOwedPongs {
		c.control.pongs++
	}
	c.wakeWriter()
}
