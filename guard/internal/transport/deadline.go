package transport

import (
	"math"
	"net"
	"sync"
	"time"
)

// longAgo is a deadline that ends a blocked write.
var longAgo = time.Unix(1, 0)

// writeDeadline is the deadline that nats.go has set for its write. The socket has it too, unless
// the transport has replaced it with longAgo.
type writeDeadline struct {
	mu sync.Mutex // keeps restore from overwriting a newer deadline

	// Guarded by mu.
	at time.Time // zero means none
}

func (d *writeDeadline) set(socket net.Conn, at time.Time) error {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.at = at
	return socket.SetWriteDeadline(at)
}

// restore gives the socket nats.go's deadline again.
func (d *writeDeadline) restore(socket net.Conn) {
	d.mu.Lock()
	defer d.mu.Unlock()
	_ = socket.SetWriteDeadline(d.at)
}

func (d *writeDeadline) remaining() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.at.IsZero() {
		return math.MaxInt64
	}
	return time.Until(d.at)
}

// SetWriteDeadline is called by nats.go before each write, for nats.FlusherTimeout. After the
// write, nats.go calls it with the zero time.
func (c *Conn) SetWriteDeadline(t time.Time) error {
	err := c.out.deadline.set(c.Conn, t)
	if t.IsZero() { // the write may have left held data, and there may be no next write
		c.startRelease()
	}
	return err
}
