package liveness

//vigil:pure

import (
	"time"

	"vigil/connection"
)

// MaxCloseWait is how long Close waits for a paused server that has unconfirmed messages.
//
// On a closed socket, the PONG for one of our PINGs would cause a reset, which discards the messages after that PING. The
// end of the process closes the socket, too. Plain nats.go has no PING on its way, and would deliver them.
const MaxCloseWait = 5 * time.Second

// latePong is how much longer than a round trip a PONG must take until Close suspects a pause.
const latePong = 200 * time.Millisecond

// Closing describes a connection that the program is closing.
type Closing struct {
	Stale *connection.Loss // nil unless it is stale
	Asked time.Time        // since when a PING is unanswered, or zero
	RTT   time.Duration    // without load
	TCP   connection.TCPEvidence
}

// IsLate reports whether the server is late with a PONG.
func (c Closing) IsLate(now time.Time) bool {
	return c.Stale != nil || !c.Asked.IsZero() && now.Sub(c.Asked) > c.RTT+latePong
}

// LooksPaused reports whether the server is late, although its kernel acknowledges data.
func (c Closing) LooksPaused(now time.Time) bool {
	if c.Stale != nil {
		return MayBePaused(c.Stale, c.Stale.TCP) // a later cut does not count: a full close would only lose more
	}
	isUnanswered := c.TCP.Unacked > 0 && c.TCP.Backoff > 0 && !c.TCP.ZeroWindow
	isReachable := c.TCP.Known && !isUnanswered && !hasUnansweredRepeats(c.TCP)
	return c.IsLate(now) && isReachable
}
