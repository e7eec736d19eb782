package transport

import (
	"time"

	"vigil/connection"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
)

// Describe sets the fields of s that depend on the transport.
func (c *Conn) Describe(s *connection.Status) {
	s.TCP = c.TCP()
	s.LastHeard = c.Activity.LastHeard()
	s.Unconfirmed = c.Unconfirmed()
	pings := c.pings.summary()
	s.RTT = pings.lastPong.RTT
	if !pings.asked.IsZero() {
		s.PongAge = time.Since(pings.asked)
	}
	c.detection.mu.Lock()
	defer c.detection.mu.Unlock()
	s.Promise = c.detection.promise
	s.Evidence = c.Activity.CurrentEvidence(c.detection.evidence)
}

// RTT returns the round trip of the last PING that was answered.
func (c *Conn) RTT() time.Duration { return c.pings.summary().lastPong.RTT }

// Answers returns the PONGs, for the comparison of two lines.
func (c *Conn) Answers() liveness.Answers { return c.pings.summary().answers }

// DeafFrom returns the time from which messages may have been missed.
func (c *Conn) DeafFrom() time.Time {
	lastPong := c.pings.summary().lastPong
	return lastPong.DeafFrom(liveness.Suspended() - c.suspendedBefore)
}

// Line returns the facts about the PINGs and the silence of c.
func (c *Conn) Line(silence *liveness.SilenceTimer, now time.Time) lines.Line {
	pings := c.pings.summary()
	doubt := silence.Doubt(c.Activity.LastHeard(), pings.asked, pings.answers)
	isReaderLate := func() bool { return !c.Activity.InRead.Load() || liveness.IsReadable(c.Conn) }
	doubt.Excuse(now, isReaderLate)
	return lines.Line{Doubt: doubt, Answered: pings.answers.Sent}
}

// Unconfirmed returns the messages that the server may or may not have. Unless c is plain, it
// counts only their bytes.
func (c *Conn) Unconfirmed() connection.Tally {
	if c.IsPlain() {
		return c.out.published.unconfirmed()
	}
	pings := c.pings.summary()
	bytes := c.out.bytes.Load() - pings.confirmedBytes
	hasMessages := pings.natsMessages > c.client.confirmed.Load().Messages
	// One more PING or PONG may be nats.go's own.
	mayOnlyBePings := bytes <= int64(pings.unanswered+1)*maxPingSize
	if mayOnlyBePings && !hasMessages {
		return connection.Tally{}
	}
	return connection.Tally{Bytes: bytes}
}

// Recount returns Unconfirmed of a plain transport, and its value at the last call. Both are zero
// for other transports.
func (c *Conn) Recount() (now, before connection.Tally) { return c.out.published.recount() }
