package transport

import (
	"math"
	"net"
	"sync"
	"time"
)

// longAgo is a deadline that ends a blocked write.
var longAgo = time.Unix(1, 0)

// unlimited is the time that remains without a deadline.
const unlimited time.Duration = math.MaxInt64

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

// renew moves the deadline, if there is one, to timeout from now.
func (d *writeDeadline) renew(socket net.Conn, timeout time.Duration) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if !d.at.IsZero() {
		d.at = time.Now().Add(timeout)
		_ = socket.SetWriteDeadline(d.at)
	}
}

// exclude calls wait, and moves the deadline by the time that this takes. Only the goroutine that
// writes may call it.
func (d *writeDeadline) exclude(socket net.Conn, wait func()) {
	remaining := d.remaining()
	if remaining == unlimited {
		wait()
		return
	}
	_ = d.set(socket, time.Time{})
	wait()
	_ = d.set(socket, time.Now().Add(remaining))
}

func (d *writeDeadline) remaining() time.Duration {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.at.IsZero() {
		return unlimited
	}
	return time.Until(d.at)
}
