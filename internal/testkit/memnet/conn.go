package memnet

import (
	"errors"
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

// Conn is one end of a connection. It implements net.Conn, and also CloseWrite and SetLinger of
// *net.TCPConn. Its methods may be called concurrently.
type Conn struct {
	// Fixed after construction.
	net        *Network
	host       *host
	peer       *Conn
	bufferSize int // of each direction, in bytes

	// Guarded by net.mu.
	cond                        sync.Cond // signals changes of the fields below, of host.frozen and of the buffer space
	inbound                     inbound
	readDeadline, writeDeadline deadline
	writing                     bool // a Write is in progress; other Writes wait for it
	closed                      bool // by Close, or because the host vanished
	vanished                    bool // the host lost all memory of this connection
	linger                      bool // Close sends a FIN; if false, a reset
	writeClosed                 bool // by Close or CloseWrite
	closeSent                   bool // a FIN or a reset was sent
	resetSent                   bool // a reset was sent
	resetReceived               bool
}

// newPair returns the two ends of a new connection between two hosts.
func newPair(n *Network, from, to *host) (client, server *Conn) {
	client = &Conn{net: n, host: from, bufferSize: n.buffer, linger: true}
	server = &Conn{net: n, host: to, bufferSize: n.buffer, linger: true}
	client.peer, server.peer = server, client
	for _, c := range []*Conn{client, server} {
		c.cond.L = &n.mu
		c.host.conns[c] = struct{}{}
	}
	return client, server
}

// Read returns data that has arrived. It waits until there is some.
func (c *Conn) Read(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	for {
		switch { // a case without a return waits until something changes
		case c.closed:
			return 0, c.opError("read", net.ErrClosed)
		case c.host.frozen:
		case c.readDeadline.passed():
			return 0, c.opError("read", os.ErrDeadlineExceeded)
		case len(p) == 0:
			return 0, nil
		case c.inbound.unread.Len() > 0:
			n, _ := c.inbound.unread.Read(p)
			c.inbound.unacknowledged += n
			c.acknowledge()
			return n, nil
		case c.inbound.eof:
			return 0, io.EOF
		case c.resetReceived:
			return 0, c.opError("read", syscall.ECONNRESET)
		}
		c.cond.Wait()
	}
}

// Write writes p to the buffer. It waits until all of p has space there, but not until the peer reads it.
// Data of concurrent Writes is not mixed.
func (c *Conn) Write(p []byte) (int, error) {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	written := 0
	mine := false // this call has set c.writing
	defer func() {
		if mine {
			c.writing = false
			c.cond.Broadcast()
		}
	}()
	for {
		space := c.bufferSize - c.peer.inbound.buffered
		switch { // a case without a return or continue waits until something changes
		case c.closed:
			return written, c.opError("write", net.ErrClosed)
		case c.host.frozen:
		case c.writeDeadline.passed():
			return written, c.opError("write", os.ErrDeadlineExceeded)
		case c.writing && !mine:
		case c.writeClosed, c.resetReceived && c.inbound.eof:
			return written, c.opError("write", syscall.EPIPE)
		case c.resetReceived:
			return written, c.opError("write", syscall.ECONNRESET)
		case written == len(p):
			return written, nil
		case space > 0:
			chunk := p[written:min(written+space, len(p))]
			c.writing, mine = true, true
			c.send(segment{data: append([]byte(nil), chunk...)})
			c.host.stats.Out += len(chunk)
			written += len(chunk)
			if written == len(p) {
				return written, nil
			}
			continue
		default:
			c.writing, mine = true, true
		}
		c.cond.Wait()
	}
}

// Close closes both directions. The peer reads the remaining data, and then io.EOF. If there is unread
// data at this end, it is lost, and the peer reads ECONNRESET.
func (c *Conn) Close() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.close()
	return nil
}

// CloseWrite closes the direction in which this end writes. It can still read.
func (c *Conn) CloseWrite() error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("close", net.ErrClosed)
	}
	c.writeClosed = true
	c.sendClose()
	c.cond.Broadcast()
	return nil
}

// SetLinger makes Close reset the connection if sec is 0. Otherwise Close sends a FIN.
func (c *Conn) SetLinger(sec int) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("set", net.ErrClosed)
	}
	c.linger = sec != 0
	return nil
}

// LocalAddr returns the address of this end.
func (c *Conn) LocalAddr() net.Addr { return addr{c.net, c.host.address} }

// RemoteAddr returns the address of the other end.
func (c *Conn) RemoteAddr() net.Addr { return addr{c.net, c.peer.host.address} }

// SetDeadline sets the read and the write deadline.
func (c *Conn) SetDeadline(t time.Time) error {
	return c.setDeadline(t, &c.readDeadline, &c.writeDeadline)
}

// SetReadDeadline sets the time after which Reads fail with os.ErrDeadlineExceeded, including Reads
// that wait now. The zero time means no deadline.
func (c *Conn) SetReadDeadline(t time.Time) error { return c.setDeadline(t, &c.readDeadline) }

// SetWriteDeadline sets the time after which Writes fail with os.ErrDeadlineExceeded. A Write that fails
// may have written a part of its data.
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.setDeadline(t, &c.writeDeadline) }

func (c *Conn) setDeadline(t time.Time, deadlines ...*deadline) error {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	if c.closed {
		return c.opError("set", net.ErrClosed)
	}
	for _, d := range deadlines {
		d.set(t, c.wake)
	}
	c.cond.Broadcast()
	return nil
}

// wake makes waiting Reads and Writes check their deadlines again. Timers call it.
func (c *Conn) wake() {
	c.net.mu.Lock()
	defer c.net.mu.Unlock()
	c.cond.Broadcast()
}

// opError wraps err in a *net.OpError, as package net does.
func (c *Conn) opError(op string, err error) error {
	if errno, ok := errors.AsType[syscall.Errno](err); ok {
		err = os.NewSyscallError(op, errno)
	}
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

// deadline is a read or write deadline, and the timer that wakes waiting calls at that time.
type deadline struct {
	at    time.Time // zero means no deadline
	timer *time.Timer
}

// set sets the deadline to t. wake is called at that time.
func (d *deadline) set(t time.Time, wake func()) {
	if d.timer != nil {
		d.timer.Stop()
	}
	*d = deadline{at: t}
	if wait := time.Until(t); !t.IsZero() && wait > 0 {
		d.timer = time.AfterFunc(wait, wake)
	}
}

func (d *deadline) passed() bool { return !d.at.IsZero() && !time.Now().Before(d.at) }
