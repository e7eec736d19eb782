package position

import (
	"time"

	"vigil/internal/protocol/jsapi"
)

// pullCount counts the messages and bytes of the open pull requests. No count is negative.
type pullCount struct {
	awaited  int // number of messages that were requested and have not arrived
	received int // number of messages received since the last request
	// bytesLeft is the rest of max_bytes of the only open request. It is 0 if there are several, or
	// no max_bytes.
	bytesLeft int
}

// Awaited returns the number of messages that were requested and have not arrived.
func (c *pullCount) Awaited() int { return c.awaited }

// HasReceived reports whether a message has arrived since the last request.
func (c *pullCount) HasReceived() bool { return c.received > 0 }

// AddRequest counts a pull request, and may make it smaller first. A redelivery that exceeds max_bytes moves to the end of
// the server's queue, and all others would then be early again.
func (c *Cursor) AddRequest(p *jsapi.Pull, now time.Time) {
	if c.isForeign || c.unacked.needsRefetch() {
		p.Batch, p.MaxBytes = 1, 0
	}
	c.bytesLeft = 0
	if c.awaited == 0 {
		c.bytesLeft = p.MaxBytes
	}
	c.awaited += p.Batch
	c.received = 0
	c.checkReady(now)
}

// countMessage counts a delivery.
func (c *pullCount) countMessage() {
	c.awaited = max(c.awaited-1, 0)
	c.received++
}

// countBytes subtracts the size of a delivery from max_bytes of the open request. If the delivery
// uses up the last byte, the request has ended, although nats-server sends no status message for
// that.
func (c *pullCount) countBytes(size int) {
	if c.bytesLeft > 0 && c.bytesLeft == size {
		c.awaited = 0
	}
	c.bytesLeft = max(c.bytesLeft-size, 0)
}

// endRequest counts a request that has ended with left messages undelivered. left is negative if
// the server has not sent the number.
func (c *pullCount) endRequest(left int) {
	if left < 0 || left > c.awaited {
		left = c.awaited
	}
	c.awaited -= left
}
