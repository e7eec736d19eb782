package client

import (
	"time"

	"vigil/internal/wire"
)

// controlQueue has the operations that are sent before waiting messages, beginning with CONNECT. client.mu guards it.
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
	c.client.mu.Lock()
	c.enqueue(func(dst []byte) []byte { return append(encode(dst), wire.PingLine...) })
	c.control.waiters = append(c.control.waiters, answered)
	c.client.mu.Unlock()
	select {
	case <-answered:
		c.confirmedAt = c.LastHeard()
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
	c.client.mu.Lock()
	defer c.client.mu.Unlock()
	c.requestPing()
}

// takeControl moves the control queue to the front of the next write. mu is held.
func (c *conn) takeControl() {
	c.front = c.front[:0]
	if cap(c.front) > chunkSize { // it had a long list of subscriptions: free the memory
		c.front = nil
	}
	q := &c.control
	for ; q.pongs > 0; q.pongs-- {
		c.front = append(c.front, wire.PongLine...)
	}
	now := time.Now()
	if len(q.ops) > 0 {
		c.tracker.addControl(now, q.ops, q.waiters)
		if len(c.front) == 0 { // swap the buffers instead of copying
			c.front, q.ops = q.ops, c.front
		} else {
			c.front, q.ops = append(c.front, q.ops...), q.ops[:0]
		}
		clear(q.waiters)
		q.waiters = q.waiters[:0]
	}
	if !q.ping.IsZero() {
		q.ping = time.Time{}
		c.front = c.appendPing(c.front, now)
		c.tracker.addPing(now, nil)
	}
	if q.echo {
		q.echo = false
		if c.leaving == nil { // a leaving connection has no subscription for the probe any more
			c.front = c.appendEcho(c.front, now)
		}
	}
}

// appendEcho appends a message of the echo probe, and the PING whose PONG must come after it. mu is held.
func (c *conn) appendEcho(dst []byte, now time.Time) []byte {
	dst, number, lineSize := c.client.echo.appendMessage(dst)
	c.tracker.recordLine(lineSize, nil)
	dst = c.appendPing(dst, now)
	c.tracker.addPing(now, nil)
	c.tracker.waiting[len(c.tracker.waiting)-1].echo = number
	return dst
}

// wakeWriter makes the writer check the queues if it waits. mu is held.
func (c *conn) wakeWriter() {
	if c.writer != writerBusy {
		c.writer = writerBusy
		c.wake <- struct{}{} // does not block: the writer empties it before it waits again
	}
}
