package client

import (
	"math"
	"time"

	"vigil/connection"
	"vigil/internal/wire"
)

// Vigil's broker and clients report to each other when they last received data, if the broker offers that in INFO. So
// they detect a network that works in only one direction. Package wire describes the protocol, under "Silence reports".

// maxPingInterval is the longest time between two PINGs while connected, even if data keeps arriving.
func (co *core) maxPingInterval() time.Duration {
	return max(minMaxPingInterval, co.cfg.Heartbeat.Bound())
}

// minMaxPingInterval is the minimum of maxPingInterval, for a fast heartbeat.
const minMaxPingInterval = time.Second

// appendPing appends a PING. For Vigil's broker, the PING contains the time since we last received data.
func (c *conn) appendPing(dst []byte, now time.Time) []byte {
	if !c.info.ReportsSilence {
		return append(dst, wire.PingLine...)
	}
	return wire.AppendPing(dst, now.Sub(c.LastHeard()))
}

// handleUnheard handles a PING in which the broker reports for how long it has received nothing from us: age. Our data
// does not reach the broker if two things are true: that silence began before our oldest unanswered PING was sent, and
// the PING has waited longer than the heartbeat allows.
//
// But the report may be old. On a congested connection it arrives after seconds of messages, and the PONG even later,
// since a broker sends its PINGs first. The silence cannot have begun before the last answered PING was sent. So the
// report was sent at least age after that PING. The report counts only if, by then, our oldest unanswered PING had
// waited for half of maxPingInterval. For example, the last answered PING was sent at 10 s, the oldest unanswered one
// at 11 s, and age is 3 s. Then the report was sent at 13 s or later, when our PING had waited for at least 2 s.
func (c *conn) handleUnheard(arg []byte, now time.Time) {
	age, ok := wire.ParsePing(arg)
	if !ok || !c.info.ReportsSilence {
		return
	}
	co := c.core
	co.mu.Lock()
	defer co.mu.Unlock()
	oldest, lastAnswered := c.oldestPing(now), c.tracker.pongs.PingSent
	if oldest.IsZero() || c.stale.Load() != nil {
		return
	}
	waited, waitedAtReport := now.Sub(oldest), lastAnswered.Add(age).Sub(oldest)
	isPingLost := waited >= co.cfg.Heartbeat.Bound() && age > waited
	isReportRecent := waitedAtReport >= co.maxPingInterval()/2
	if isPingLost && isReportRecent {
		c.watch.unheard = &connection.Loss{Cause: connection.CauseUnheard, At: now, PeerHeard: now.Add(-age)}
		c.WakeWatcher()
	}
}

// handleReplacedSilence records when the broker last received data on the previous connection: millis milliseconds
// before now. The broker reports it on the new connection before the PONG that confirms the login. Invalid values are
// ignored. mu is held.
func (c *conn) handleReplacedSilence(millis *int64, now time.Time) {
	if millis != nil && *millis >= 0 && *millis <= math.MaxInt64/int64(time.Millisecond) {
		c.login.peerHeardAt = now.Add(-time.Duration(*millis) * time.Millisecond)
	}
}

// peerHeard returns when the broker last received data on the previous connection, by our clock. It is zero if the
// broker does not report that.
func (c *conn) peerHeard() time.Time {
	c.core.mu.Lock()
	defer c.core.mu.Unlock()
	return c.login.peerHeardAt
}

// oldestPing returns when the oldest unanswered PING was sent. It returns the zero time if all are answered, or until
// lenientUntil. mu is held.
func (c *conn) oldestPing(now time.Time) time.Time {
	if now.Before(c.watch.lenientUntil) {
		return time.Time{}
	}
	return c.tracker.oldestPingAt()
}
