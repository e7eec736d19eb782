package liveness

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover"
)

// MaxCloseWait is how long Close waits for a paused server that has unconfirmed messages.
//
// On a closed socket, the PONG for one of our PINGs would cause a reset, which discards the messages after that PING. The
// end of the process closes the socket, too. Plain nats.go has no PING on its way, and would deliver them.
const MaxCloseWait = 5 * time.Second

// maxHalfClosed is how long a paused server has the time to read a connection that was left.
const maxHalfClosed = 2 * time.Minute

// latePong is how much longer than a round trip a PONG must take until Close suspects a pause.
const latePong = 200 * time.Millisecond

// Closing describes a connection that the program is closing.
type Closing struct {
	Stale *connection.Loss // nil unless it is stale
	Asked time.Time        // since when a PING is unanswered, or zero
	RTT   time.Duration    // without load
	TCP   connection.TCPEvidence
	Dial  failover.DialResult // of DialForClose

	HasUnconfirmed bool // the server may still have messages to read
	MayResend      bool // Close returns their count as an error, so they must not arrive much later
	HasSentEnd     bool // the server can see the end of its input: TLS or a WebSocket shows it even without a FIN
}

// Linger returns how long the socket may stay half-closed, or 0 for a full close. On a closed socket, a PONG would cause a
// reset, which discards the messages that the server has not read.
func (c Closing) Linger(now time.Time) time.Duration {
	switch {
	case c.isCutOff(now):
		return 0
	case c.HasUnconfirmed && !c.MayResend:
		return maxHalfClosed
	case c.Stale != nil:
		return 0
	case c.HasUnconfirmed:
		return MaxCloseWait
	case c.expectsPong(): // only the reason in the server's log depends on it
		return c.RTT + latePong
	}
	return 0
}

// staysAfterWait reports whether the socket stays half-closed when Close returns. A long Linger needs a PING on its way:
// otherwise a full close loses no more than in nats.go, and no goroutine waits for a dead server.
func (c Closing) staysAfterWait(now time.Time) bool {
	linger := c.Linger(now)
	return linger > 0 && !c.isUnreachable() && (linger <= MaxCloseWait || c.expectsPong())
}

// awaitsNetwork reports whether the socket needs CloseAfterCut: TCP would deliver the messages late, but a PING precedes them.
func (c Closing) awaitsNetwork(now time.Time) bool {
	isDown := c.isCutOff(now) || c.isUnreachable()
	return isDown && c.HasUnconfirmed && !c.MayResend && c.expectsPong()
}

// isUnreachable reports whether TCP shows a cut, although the connection is not stale yet.
func (c Closing) isUnreachable() bool { return c.Stale == nil && hasUnansweredRepeats(c.TCP) }

func (c Closing) expectsPong() bool { return c.Stale != nil || !c.Asked.IsZero() }

// isCutOff needs a stale connection. Before that, a few lost packets look the same, and TCP would repair them.
func (c Closing) isCutOff(now time.Time) bool {
	return c.TCP.Known && c.Stale != nil && !c.LooksPaused(now)
}

// IsLate reports whether the server is late with a PONG.
func (c Closing) IsLate(now time.Time) bool {
	return c.Stale != nil || !c.Asked.IsZero() && now.Sub(c.Asked) > c.RTT+latePong
}

// LooksPaused reports whether the server is late, although its kernel answers.
func (c Closing) LooksPaused(now time.Time) bool {
	if c.Stale != nil {
		return MayBePaused(c.Stale, c.Stale.TCP, c.Dial) // a later cut does not count: a full close would only lose more
	}
	isUnanswered := c.TCP.Unacked > 0 && c.TCP.Retransmits > 0 && !c.TCP.ZeroWindow
	isReachable := c.TCP.Known && !isUnanswered && !hasUnansweredRepeats(c.TCP)
	return c.IsLate(now) && (isReachable || c.Dial == failover.Accepted)
}

// CloseWait limits the caller's wait for a server to read the last messages. The zero value does not wait.
type CloseWait struct {
	deadline time.Time
	silence  time.Duration // without progress, in addition to a round trip
	isFinal  bool          // the process may exit next, so the wait includes a pause of the server
}

// WaitOfClose gives TCP the time to send a lost segment twice more.
func WaitOfClose(deadline time.Time) CloseWait {
	return CloseWait{deadline: deadline, silence: time.Second, isFinal: true}
}

// WaitOfReconnect is short: nats.go holds its lock, and the program may suspect a dead server.
func WaitOfReconnect(now time.Time) CloseWait {
	return CloseWait{deadline: now.Add(2 * time.Second), silence: 200 * time.Millisecond}
}

// limitedFor shortens the wait for a FIN. A server that cannot see the end never closes the socket, so it only
// gets the time for its PONG.
func (w CloseWait) limitedFor(state Closing, now time.Time) CloseWait {
	switch {
	case !state.HasUnconfirmed:
		return CloseWait{}
	case state.HasSentEnd:
		return w
	case !state.expectsPong():
		return CloseWait{}
	}
	w.deadline = moment.Min(w.deadline, now.Add(2*state.RTT))
	return w
}

func (w CloseWait) isOver(state Closing, progressAt, now time.Time) bool {
	switch {
	case !now.Before(w.deadline):
		return true
	case w.isFinal && state.LooksPaused(now):
		return false
	case state.Stale != nil: // the server may as well be dead
		return true
	}
	return now.Sub(progressAt) > state.RTT+w.silence
}
