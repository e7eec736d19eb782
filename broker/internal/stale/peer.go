package stale

//vigil:pure

import (
	"time"

	"vigil/heartbeat"
)

// PeerActivity is what the broker knows about the connection to a peer at one time.
// A peer is a hub or a leaf node.
type PeerActivity struct {
	LastRead time.Time
	Unread   bool // data has arrived, but the broker was too busy to read it
	// Acked is the number of bytes that the peer's TCP has acknowledged. Queued also includes the bytes that
	// a new PING cannot overtake: those in the kernel, and the first buffer of the outbox.
	Acked, Queued int64
}

// PeerCheck decides when a peer gets a PING, and when it is stale. Received data is a sign of life. So is TCP's
// progress with the output before an unanswered PING: the peer cannot have answered that PING yet. Progress
// with later output does not count, because the kernel of a stopped peer acknowledges it, too.
type PeerCheck struct {
	detector heartbeat.Schedule
	// pinged is when the first PING after the last received data was sent, or zero. beforePing is the amount
	// of output before it, in bytes.
	pinged     time.Time
	beforePing int64
	acked      int64 // at the last step
}

// NewPeerCheck returns a check that detects a stale peer within detectionTime.
func NewPeerCheck(detectionTime time.Duration, now time.Time) *PeerCheck {
	return &PeerCheck{detector: heartbeat.NewSchedule(heartbeat.Within(detectionTime), now)}
}

// progressInterval is how often TCP's progress is read while a PING waits behind other output.
const progressInterval = 100 * time.Millisecond

// Step returns the action for now, and the time of the next step.
func (c *PeerCheck) Step(now time.Time, a PeerActivity) (action heartbeat.Action, next time.Time) {
	if a.Unread {
		a.LastRead = now
	}
	c.detector.Heard(a.LastRead)
	if a.LastRead.After(c.pinged) {
		c.pinged, c.beforePing = time.Time{}, 0
	}
	if c.acked < a.Acked && a.Acked < c.beforePing {
		c.detector.Heard(now)
	}
	c.acked = a.Acked
	action = c.detector.Step(now)
	if action == heartbeat.Probe && c.pinged.IsZero() {
		c.pinged, c.beforePing = now, a.Queued
	}
	next = c.detector.Next()
	if soon := now.Add(progressInterval); a.Acked < c.beforePing && soon.Before(next) {
		next = soon
	}
	return action, next
}
