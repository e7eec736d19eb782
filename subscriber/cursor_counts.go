package subscriber

//vigil:pure

import "vigil/internal/jsapi"

// pullCount counts the messages and bytes of the open pull requests. No count is negative.
type pullCount struct {
	awaited  int // number of messages that were requested and have not arrived
	received int // number of messages received since the last request
	// bytesLeft is the rest of max_bytes of the only open request. It is 0 if there are several, or
	// no max_bytes.
	bytesLeft int
}

// addRequest counts a pull request.
func (c *pullCount) addRequest(p *jsapi.Pull) {
	c.bytesLeft = 0
	if c.awaited == 0 {
		c.bytesLeft = p.MaxBytes
	}
	c.awaited += p.Batch
	c.received = 0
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
