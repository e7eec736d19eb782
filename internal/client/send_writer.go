package client

import (
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// writing has the fields of a connection that its writer uses.
type writing struct {
	front        []byte      // control operations, which are written before the current chunk
	current      *chunk      // the chunk being written; changed with client.mu held
	written      int         // how many bytes of current were written; set when a write fails
	collectTimer *time.Timer // fires after collectTime
}

// write writes the queued operations, without holding a lock. It runs from the CONNECT until the connection is closed.
func (c *conn) write() {
	c.collectTimer = time.NewTimer(collectTime)
	defer c.collectTimer.Stop()
	for c.nextWrite() {
		if len(c.front) > 0 {
			if _, err := c.stream.Write(c.front); err != nil {
				c.failWrite(err)
				return
			}
		}
		if c.current == nil {
			continue
		}
		n, err := c.stream.Write(c.current.buf)
		if err != nil {
			c.written = n
			c.failWrite(err)
			return
		}
	}
}

// readerGrace is how long a failed write waits for the reader to find the reason: the server may have sent an -ERR
// before it closed the connection.
const readerGrace = 50 * time.Millisecond

// failWrite closes the connection after a failed write.
func (c *conn) failWrite(err error) {
	timer := time.NewTimer(readerGrace)
	defer timer.Stop()
	select {
	case <-c.closed:
	case <-timer.C:
		c.fail(err)
	}
}

// writerState describes what the writer does at the moment.
type writerState int8

const (
	writerBusy       writerState = iota // it writes, or is about to check the queues
	writerIdle                          // it waits for any operation
	writerCollecting                    // it lets messages collect; only control operations and a full queue wake it
)

// collectTime is how long the writer waits for more messages while many are published. Fewer and larger writes take up
// to a third less CPU time. Control operations, such as the PING of a Flush, end the wait.
const collectTime = 100 * time.Microsecond

// shouldCollect reports whether the writer should wait for more messages: it has just written many small ones, and not
// much is queued. With so many messages, the short wait hardly matters, even if they are requests or replies.
func shouldCollect(written connection.Tally, queued int) bool {
	const manyMessages, muchQueued = 256, 64 << 10
	return written.Messages >= manyMessages && queued < muchQueued
}

// nextWrite waits until there is something to write, and puts it into front and current. front gets the control
// operations. current gets a chunk of messages, but only while the client publishes on this connection: a stale
// connection, for example, gets no messages. The previous chunk must have been written. nextWrite returns false if the
// connection was closed.
func (c *conn) nextWrite() bool {
	cl := c.client
	cl.mu.Lock()
	defer cl.mu.Unlock()
	collect := c.current != nil && shouldCollect(c.current.tally, cl.out.size)
	c.finishChunk()
	if collect && cl.changed == nil { // if changed is not nil, a Publish may wait for space
		c.collectTimer.Reset(collectTime)
		c.awaitWork(writerCollecting, c.collectTimer.C)
	}
	for !c.isClosed() {
		c.takeControl()
		publishesHere := cl.conn == c && c.leaving == nil && !c.isPaused && !c.isDelayed && c.stale.Load() == nil
		switch {
		case cl.closing:
		case c.replies.size > 0:
			c.takeChunk(&c.replies)
			c.requestPing() // a second line may be closed at any time, and no Flush sends a PING on it
		case publishesHere:
			c.takeChunk(&cl.out)
		}
		if len(c.front) > 0 || c.current != nil {
			return true
		}
		c.awaitWork(writerIdle, nil)
	}
	return false
}

// awaitWork waits for wakeWriter, for timeout, or until the connection is closed. It releases mu meanwhile.
func (c *conn) awaitWork(state writerState, timeout <-chan time.Time) {
	c.writer = state
	c.client.mu.Unlock()
	woken := false
	select {
	case <-c.wake:
		woken = true
	case <-timeout:
	case <-c.closed:
	}
	c.client.mu.Lock()
	if c.writer == writerBusy && !woken {
		// After the select and before the Lock, wakeWriter has sent a value. Remove it: the channel must be empty
		// before the next wait.
		<-c.wake
	}
	c.writer = writerBusy
}

// finishChunk is called when the current chunk was written. unconfirmed may keep the chunk until a PONG confirms it. If
// not, finishChunk frees its memory for reuse. mu is held.
func (c *conn) finishChunk() {
	cl, done := c.client, c.current
	c.current = nil
	c.tracker.recordWritten(c.Sent.Load())
	switch {
	case done == nil:
	case !c.unconfirmed.endsWith(done):
		cl.out.recycle(done)
	default:
		cl.recycle(c.unconfirmed.removeConfirmed(c.tracker.confirmed, nil))
		if !cl.cfg.Resend {
			cl.recycle(c.unconfirmed.dropOldest(nil))
		}
	}
	if done != nil && cl.writtenCalls > 0 {
		cl.broadcast() // for AwaitWritten
	}
}

// takeChunk takes the next chunk from a queue. It adds a PING at the end of the chunk if at least bytesPerPing bytes
// were sent since the last PING. mu is held.
func (c *conn) takeChunk(q *outQueue) {
	cl := c.client
	ch := q.pop()
	if ch == nil {
		return
	}
	now := time.Now()
	c.tracker.addChunk(now, ch)
	cl.own.record(c, ch)
	if c.tracker.sentSincePing().Bytes >= c.tracker.bytesPerPing(cl.maxBytesPerPing()) {
		ch.buf = append(ch.buf, wire.PingLine...)
		c.tracker.addPing(now, nil)
	}
	c.current, c.written = ch, 0
	if ch.tally.Messages > 0 {
		c.unconfirmed.add(ch)
	}
	if cl.out.shouldWakePublishers(cl.cfg.OutBuffer) {
		cl.broadcast()
	}
}

// recycle keeps chunks for reuse, and wakes publishers that wait for space. mu is held.
func (cl *Client) recycle(chunks []*chunk) {
	for _, c := range chunks {
		cl.out.recycle(c)
	}
	if len(chunks) > 0 {
		cl.broadcast() // there is space again
	}
}

// maxBytesPerPing returns how many bytes of messages may be sent before the writer adds a PING. The watcher also sends
// PINGs, when nothing has arrived for the heartbeat's Idle.
func (cl *Client) maxBytesPerPing() int64 {
	if cl.cfg.KeepUnconfirmed > 0 {
		return min(maxUnpinged, int64(cl.cfg.KeepUnconfirmed)/4)
	}
	return maxUnpinged
}

// maxUnpinged is the maximum of bytesPerPing.
const maxUnpinged = 1 << 20
