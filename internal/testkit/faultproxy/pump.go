package faultproxy

import (
	"errors"
	"net"
	"os"
	"slices"
	"time"

	"vigil/internal/protocol/wire"
)

// This file forwards the data of a connection. Each direction has two goroutines: readLoop reads data into
// a queue, and forwardLoop writes it from there.

// maxRead is the maximum size of one read, in bytes.
const maxRead = 16 << 10

// faults returns the faults that affect the connection. The caller must hold Cluster.mu.
func (c *conn) faults() activeFaults {
	all := c.proxy.brokerFaults.combine(c.ownFaults)
	if c.rec.hasConnect {
		all = all.combine(c.proxy.clientFaults[c.rec.name])
	}
	return all
}

// flow returns the effect of the faults on one direction. The caller must hold Cluster.mu.
func (c *conn) flow(d Direction) flow { return c.faults().flow(d) }

// queue returns the queue of one direction.
func (c *conn) queue(d Direction) *dataQueue {
	if d == ToBroker {
		return &c.toBroker
	}
	return &c.fromBroker
}

// readLoop reads the data of one direction from src into its queue, until the end of the stream.
func (c *conn) readLoop(d Direction, src net.Conn) {
	buf := make([]byte, maxRead)
	hasAnswers := d == FromBroker // and they are not encrypted
	for {
		space := c.awaitSpace(d)
		if space == 0 {
			return
		}
		n, err := src.Read(buf[:min(space, len(buf))])
		data := buf[:n]
		if hasAnswers && n > 0 && c.proxy.cfg.TLS && c.pongs.tap.atStart() && isTLS(data) {
			hasAnswers = false // from now on, decryptedConn calls takeAnswers
		}
		if hasAnswers {
			data = c.takeAnswers(data)
		}
		c.received(d, data, err)
		if err != nil {
			return
		}
	}
}

// takeAnswers records the broker's answers to SUBs, and those of the JetStream API. It returns data without the
// PONGs for added PINGs.
func (c *conn) takeAnswers(data []byte) []byte {
	ops := c.pongs.tap.feed(data)
	isAdded := make([]bool, len(ops))
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	now := time.Now()
	for i := range ops {
		isAdded[i] = c.rec.afterAnswer(now, &ops[i])
		c.proxy.catalog.learn(ops[i].apiAnswer)
	}
	if slices.Contains(isAdded, true) {
		c.rec.hasSubAnswer = true
		c.recordLoginBySubLocked(now)
		c.proxy.notifyLocked()
	}
	c.cond.Broadcast() // for awaitPongs
	return c.pongs.remove(data, ops, isAdded)
}

// awaitSpace waits until the queue has space, and returns how many bytes may be read. 0 means that
// readLoop must end.
func (c *conn) awaitSpace(d Direction) int {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	for {
		switch {
		case c.state == stateClosed, c.stopReading, d == FromBroker && c.state != stateOpen:
			return 0
		case c.state == stateClosing: // received discards the data
			return maxRead
		}
		if space := c.queue(d).space(c.flow(d)); space > 0 {
			return space
		}
		if d == FromBroker && c.proxy.subWaits > 0 && c.rec.pings.checksSub() {
			return maxRead // the answer comes after all data that the broker has queued
		}
		c.cond.Wait()
	}
}

// received handles the result of a read: it adds data to the queue. If the read has failed with err, it
// ends the queue, and records that the client has closed its connection.
func (c *conn) received(d Direction, data []byte, err error) {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	now := time.Now()
	q := c.queue(d)
	if c.state != stateClosing {
		q.put(now, data, c.flow(d).delay)
	}
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return // the deadline is from checkOrphans: the client has not closed its connection
	}
	if err != nil {
		q.ended = true
		if d == ToBroker && c.state != stateClosed {
			c.rec.clientClosed = now
			c.proxy.logEvent(c.rec, "closed its connection%s", c.rec.sinceLastByte(now))
			c.answerFINLocked()
		}
		c.proxy.notifyLocked()
	}
	c.cond.Broadcast()
}

// answerFINLocked closes a connection that has no broker any more. After a crash, a FIN would show a client that has only
// half-closed that its last messages were read.
func (c *conn) answerFINLocked() {
	switch c.state {
	case stateOpen:
	case stateClosing:
		c.closeLocked()
	default:
		resetConn(c.client)
		c.closeLocked()
	}
}

// forwardLoop writes the data of one direction to dst until the connection ends. t parses that data.
func (c *conn) forwardLoop(d Direction, dst net.Conn, t *tap) {
	for {
		next, data := c.nextStep(d)
		switch next {
		case stepSend:
			if t != nil && c.proxy.cfg.TLS && t.atStart() && isTLS(data) {
				t = nil // this data and all that follows is encrypted; decryptedConn parses it after decryption
			}
			if !c.forward(d, dst, t, data) {
				return
			}
		case stepCut:
			c.endWithFIN("was cut off by CutAt")
			return
		case stepEnd:
			if d == FromBroker {
				c.endWithFIN("its connection was closed by the broker")
			} else { // the client has closed its side
				c.endInput(dst)
			}
			return
		default: // stepWait: the connection is no longer open
			return
		}
	}
}

// endInput passes the client's FIN on to the broker. The client may still read, so it must get the answers to its last
// PINGs. But a pipe can only be closed in both directions.
func (c *conn) endInput(broker net.Conn) {
	if c.proxy.cfg.Serve != nil { // the broker reads EOF from its ClientConn, and closes the pipe itself
		c.inputEnded.Store(true)
		_, _ = broker.Write(nil) // ends a read in progress
		return
	}
	_ = broker.SetWriteDeadline(time.Now().Add(closeTimeout))
	_, _ = broker.Write(nil) // returns when the broker has processed all input, and reads again
	c.awaitPongs()
	_ = broker.Close()
}

// awaitPongs waits until the broker has answered all PINGs, for up to closeTimeout.
func (c *conn) awaitPongs() {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	deadline := time.Now().Add(closeTimeout)
	for len(c.rec.pings) > 0 && c.state == stateOpen && !c.fromBroker.ended && time.Now().Before(deadline) {
		c.waitLocked(time.Until(deadline))
	}
}

// waitLocked waits for cond, for up to timeout.
func (c *conn) waitLocked(timeout time.Duration) {
	timer := time.AfterFunc(timeout, func() {
		c.proxy.mu.Lock()
		defer c.proxy.mu.Unlock()
		c.cond.Broadcast()
	})
	defer timer.Stop()
	c.cond.Wait()
}

// nextStep waits until data can be forwarded or the direction ends, and returns that step. If the
// connection is no longer open, it returns stepWait at once.
func (c *conn) nextStep(d Direction) (step, []byte) {
	p := c.proxy
	p.mu.Lock()
	defer p.mu.Unlock()
	for c.state == stateOpen {
		next, data, wait := c.queue(d).next(time.Now(), c.flow(d))
		if next != stepWait {
			return next, data
		}
		if wait == 0 {
			c.cond.Wait()
			continue
		}
		c.waitLocked(wait)
	}
	return stepWait, nil
}

// forward writes data to dst and records the operations in it. It returns false if the write has failed.
func (c *conn) forward(d Direction, dst net.Conn, t *tap, data []byte) bool {
	var ops []operation
	if d == FromBroker && c.proxy.cfg.TLS {
		ops = c.takeEncrypted(len(data))
	}
	if d == FromBroker && t != nil {
		data = c.proxy.reports.announce(c, t, data)
	}
	if t != nil {
		ops = t.feed(data)
	}
	delivered := c.recordSending(d, ops)
	_, err := dst.Write(addPings(data, ops))
	if err == nil && d == ToBroker && hasSubOrConnect(ops) {
		// Wait until the broker has processed the data. dst is a pipe, so an empty write returns when the
		// broker reads again.
		_, err = dst.Write(nil)
	}
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	c.cond.Broadcast() // the queue has space again
	if err != nil {
		for _, id := range delivered {
			c.proxy.messages.unmarkDelivered(id)
		}
		c.writeFailedLocked(d)
		return false
	}
	if d == ToBroker {
		c.rec.lastByte = time.Now()
	}
	c.recordDeliveredLocked(d, ops)
	return true
}

// recordDelivered updates the record after operations were delivered.
func (c *conn) recordDelivered(d Direction, ops []operation) {
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	c.recordDeliveredLocked(d, ops)
}

func (c *conn) recordDeliveredLocked(d Direction, ops []operation) {
	for i := range ops {
		c.rec.afterDelivery(d, &ops[i])
	}
	if len(ops) > 0 {
		c.proxy.notifyLocked()
	}
}

// recordSending records operations that are about to be sent. If some of them are messages that a test
// has sent with Publish, it returns the numbers of these messages. It must be called before the write,
// because a test may call Missed as soon as it has received a message.
func (c *conn) recordSending(d Direction, ops []operation) (delivered []int) {
	if len(ops) == 0 {
		return nil
	}
	c.proxy.mu.Lock()
	defer c.proxy.mu.Unlock()
	now := time.Now()
	for i := range ops {
		c.rec.beforeSend(now, d, &ops[i])
		if ops[i].isChecked {
			c.cond.Broadcast() // awaitSpace may read ahead now
		}
		if ops[i].kind == wire.Pong && d == FromBroker {
			c.recordHandshakeLocked(now)
		}
		if ops[i].kind == wire.Connect && c.heldLocked() && !c.proxy.silentLocked() {
			c.proxy.matchRedialLocked(c) // a fault of this client ends the handshake here
		}
		if text := timelineText(d, &ops[i]); text != "" {
			traffic := ops[i].kind != wire.Err && ops[i].kind != wire.None // None: not the NATS protocol
			c.proxy.timeline.add(event{at: now, rec: c.rec, text: text, traffic: traffic})
		}
		if id := c.proxy.messages.markDelivered(d, &ops[i]); id != 0 {
			delivered = append(delivered, id)
		}
	}
	return delivered
}

// recordHandshakeLocked is called for a PONG, which shows that the broker has accepted the login. Only the first call counts.
func (c *conn) recordHandshakeLocked(now time.Time) {
	if c.rec.handshakeNumber != 0 {
		return
	}
	c.proxy.handshakes++
	c.rec.handshakeNumber = c.proxy.handshakes
	c.rec.handshakeAt = now
	c.rec.delayed = c.releasedAt.After(c.rec.opened) // a fault held data back during the handshake
	c.rec.isLoggedIn = c.rec.clientPings.sent == 0   // otherwise the client waits for its PONG
}

// recordLoginBySubLocked is for a client that subscribes before its first PING, or sends none. Like a PONG, the answer to
// its SUB does not count while a fault holds data back.
func (c *conn) recordLoginBySubLocked(now time.Time) {
	isDue := c.rec.hasSubAnswer && c.rec.handshakeNumber == 0
	if isDue && c.state == stateOpen && !c.heldLocked() && !c.clientClosedLocked() {
		c.recordHandshakeLocked(now)
	}
}

// hasSubOrConnect reports whether ops contains a SUB, UNSUB or CONNECT. Methods that wait for a client,
// such as AwaitSubscribers, must not return before the broker has processed these.
func hasSubOrConnect(ops []operation) bool {
	for i := range ops {
		switch ops[i].kind {
		case wire.Sub, wire.Unsub, wire.Connect:
			return true
		}
	}
	return false
}

// writeFailedLocked ends direction d after a failed write.
func (c *conn) writeFailedLocked(d Direction) {
	if c.state != stateOpen {
		return
	}
	if d == FromBroker { // the client has gone: close the connection to the broker, too
		c.toBroker.ended = true
		_ = c.backend.Close()
	}
	c.queue(d).ended = true
	c.cond.Broadcast()
}
