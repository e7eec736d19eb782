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

// catchUp counts the late and the lost messages for the next EventCaughtUp. dropped stays until it
// is reported. The other fields start again with each consumer.
type catchUp struct {
	mustReport bool   // report when the backlog has arrived, since we had a position before
	backlog    uint64 // messages that existed when the consumer started, and have not arrived
	late       int64  // messages of the backlog that have arrived
	dropped    uint64 // at most this many messages were dropped before we received them

	// Sequences that the deliveries have skipped. The stream may have dropped these messages, or
	// they have other subjects. resolveSkipped finds out.
	skipped     uint64 // their number
	skippedFrom uint64 // the first one; 0 while skipped is 0
}

// restartCounts is called before a consumer is created.
func (c *catchUp) restartCounts() {
	*c = catchUp{dropped: c.dropped}
}

// countBacklog subtracts a delivery from the backlog.
func (c *catchUp) countBacklog(d *jsapi.Delivery) {
	if c.backlog > 0 {
		c.backlog--
	}
	if d.Pending == 0 {
		c.backlog = 0
	}
}

// addSkipped records n skipped sequences that begin at from.
func (c *catchUp) addSkipped(from, n uint64) {
	if c.skipped == 0 {
		c.skippedFrom = from
	}
	c.skipped += n
}

// resolveSkipped counts the skipped messages that the stream has dropped: those before first, the
// stream's first sequence.
func (c *catchUp) resolveSkipped(first uint64) {
	if first > c.skippedFrom {
		// Both are upper limits: the range may include messages that we have received.
		c.dropped += min(c.skipped, first-c.skippedFrom)
	}
	c.skippedFrom = 0
	c.skipped = 0
}

// takeCounts returns the counts for the event, and resets them.
func (c *catchUp) takeCounts() catchUpReport {
	report := catchUpReport{late: c.late, dropped: int64(c.dropped)}
	c.mustReport = false
	c.late = 0
	c.dropped = 0
	return report
}

// catchUpReport has the contents of an EventCaughtUp.
type catchUpReport struct {
	late    int64 // messages that arrived late
	dropped int64 // maximum number of messages that were lost
	// The stream was created again; the messages lost with the old one are not counted.
	recreated bool
}
