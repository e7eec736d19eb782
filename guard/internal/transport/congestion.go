package transport

import "time"

const (
	// maxQueueTime is how long a PING and its PONG may wait for other data before the link counts
	// as congested. It is half of the shortest interval that nats.go allows for a consumer's
	// heartbeats.
	maxQueueTime = 250 * time.Millisecond
	// minCongestionBytes is more than PINGs, PONGs and a consumer's request need.
	minCongestionBytes = 1 << 10
	pongPollInterval   = 10 * time.Millisecond
)

// IsCongested reports whether other data delays a PING or its PONG. That data also delays a
// consumer's requests and heartbeats. IsCongested sends a PING, and waits for the PONG for up to a
// round trip plus maxQueueTime.
//
// Arriving bytes are not enough: on a fast link, other subscriptions receive messages while one
// consumer is stuck.
func (c *Conn) IsCongested() bool {
	start := time.Now()
	limit := c.IdleRTT() + maxQueueTime
	before := c.pings.summary()
	oldBytes := before.lastPong.Received + before.confirmedBytes // in both directions
	c.SendPing()
	for {
		now := time.Now()
		pings := c.pings.summary()
		newBytes := c.Activity.Received.Load() + c.out.bytes.Load() - oldBytes
		hasOtherData := newBytes >= minCongestionBytes
		isAnswered := !pings.lastPong.PingSent.Before(start)
		switch {
		case pings.delay(now) > limit && hasOtherData:
			return true
		case isAnswered, c.HasEnded():
			return false
		case now.Sub(start) > limit:
			return hasOtherData
		}
		time.Sleep(pongPollInterval)
	}
}

// delay returns the round trip of the last PING that was answered, or the age of the oldest
// unanswered one if that is longer.
func (s pingSummary) delay(now time.Time) time.Duration {
	if s.asked.IsZero() {
		return s.lastPong.RTT
	}
	return max(s.lastPong.RTT, now.Sub(s.asked))
}
