package memnet

import (
	"bytes"
	"time"
)

// This file transports packets between the two ends of a connection. Callers of its functions must
// hold Network.mu.

// inbound is the direction of a connection in which data arrives at a Conn.
type inbound struct {
	inFlight []segment    // sent by the peer but not arrived, in order
	timer    *time.Timer  // fires when inFlight[0] is due, unless a fault holds it back
	unread   bytes.Buffer // arrived but not read
	eof      bool         // a FIN arrived: the stream ends after unread

	// buffered is the used part of the sender's buffer, in bytes. It contains the data in inFlight and
	// unread, and the data that was read but not acknowledged. It is at most Conn.bufferSize.
	buffered       int
	unacknowledged int // bytes that were read, but whose acknowledgement has not reached the sender
}

// segment is a packet: data, a FIN or a reset.
type segment struct {
	data  []byte
	fin   bool      // the end of the stream
	reset bool      // the connection does not exist at the sender
	at    time.Time // when it arrives at the earliest; the order of segments stays the same
}

// send sends s to the peer. s arrives after the delays of both hosts.
func (c *Conn) send(s segment) {
	s.at = time.Now().Add(c.host.delay + c.peer.host.delay)
	in := &c.peer.inbound
	in.inFlight = append(in.inFlight, s)
	in.buffered += len(s.data)
	c.peer.receiveDue()
}

// canSend reports whether packets from this end can reach the peer's host now.
func (c *Conn) canSend() bool {
	return !c.host.cutFrom && !c.peer.host.cutTo && !c.peer.host.vanished
}

// receiveDue receives the segments that are due, unless a fault holds them back. If the next segment is due
// later, receiveDue sets a timer for it.
func (c *Conn) receiveDue() {
	for len(c.inbound.inFlight) > 0 && c.peer.canSend() {
		s := c.inbound.inFlight[0]
		if wait := time.Until(s.at); wait > 0 {
			c.receiveDueAfter(wait)
			return
		}
		c.inbound.inFlight = c.inbound.inFlight[1:]
		c.receive(s)
	}
	c.removeIfClosed()
}

// receiveDueAfter sets the timer for the next call of receiveDue.
func (c *Conn) receiveDueAfter(wait time.Duration) {
	if c.inbound.timer != nil {
		c.inbound.timer.Reset(wait)
		return
	}
	c.inbound.timer = time.AfterFunc(wait, func() {
		c.net.mu.Lock()
		defer c.net.mu.Unlock()
		c.receiveDue()
	})
}

// receive processes a segment as a kernel does.
func (c *Conn) receive(s segment) {
	switch {
	case s.reset:
		c.resetReceived = true
	case c.vanished, c.closeSent && c.closed && !s.fin: // data for a socket that does not exist any more
		c.inbound.buffered -= len(s.data)
		c.reset()
	case s.fin:
		c.inbound.eof = true
	default:
		c.inbound.unread.Write(s.data)
		c.host.stats.In += len(s.data)
	}
	c.cond.Broadcast()
}

// acknowledge frees the space that data read at this end uses in the peer's buffer. It does nothing while
// a fault holds packets from this end back.
func (c *Conn) acknowledge() {
	if c.canSend() && c.inbound.unacknowledged > 0 {
		c.inbound.buffered -= c.inbound.unacknowledged
		c.inbound.unacknowledged = 0
		c.peer.cond.Broadcast()
	}
}

// close implements Close. The Conn must not be closed yet.
func (c *Conn) close() {
	c.closeLocally()
	c.writeClosed = true
	c.sendClose()
	c.removeIfClosed()
}

// vanish removes this end without notifying the peer, because its host vanishes.
func (c *Conn) vanish() {
	c.closeLocally()
	c.vanished = true
	if !c.canSend() {
		c.peer.inbound.inFlight = nil // a fault holds these segments back, and the host cannot send them again: they are lost
	}
}

// closeLocally makes Reads, Writes and other calls at this end fail. The peer is not notified.
func (c *Conn) closeLocally() {
	c.closed = true
	c.readDeadline.set(time.Time{}, nil)
	c.writeDeadline.set(time.Time{}, nil)
	c.cond.Broadcast()
}

// sendClose sends a FIN or a reset to the peer if this end was closed, or closed for writing, and the
// peer was not notified yet. It does nothing if the host has vanished or is frozen.
func (c *Conn) sendClose() {
	switch {
	case !c.writeClosed || c.vanished || c.host.frozen:
	case c.closed && (!c.linger || c.inbound.unread.Len() > 0): // unread data is lost, so the peer gets a reset (RFC 2525, 2.17)
		c.reset()
	case !c.closeSent:
		c.closeSent = true
		c.send(segment{fin: true})
	}
}

// reset sends a reset to the peer, at most once.
func (c *Conn) reset() {
	if c.resetSent {
		return
	}
	c.resetSent, c.closeSent = true, true
	c.host.stats.Resets++
	c.send(segment{reset: true})
}

// removeIfClosed removes the connection when both ends are closed and no segment is in flight.
func (c *Conn) removeIfClosed() {
	for _, end := range []*Conn{c, c.peer} {
		if !end.closed || len(end.inbound.inFlight) > 0 {
			return
		}
	}
	for _, end := range []*Conn{c, c.peer} {
		delete(end.host.conns, end)
		if end.host.isClient {
			delete(c.net.hosts, end.host.address)
		}
	}
}
