package guard

import "time"

const (
	// maxQueueTime is how long a PING and its PONG may wait for other data before the link counts as congested. It is
	// half of the shortest interval that nats.go allows for a consumer's heartbeats.
	maxQueueTime = 250 * time.Millisecond
	// minCongestionBytes is more than PINGs, PONGs and a consumer's request need.
	minCongestionBytes = 1 << 10
	pongPollInterval   = 10 * time.Millisecond
)

// isCongested reports whether other data delays a PING or its PONG. That data also delays a consumer's requests and
// heartbeats. isCongested sends a PING, and waits for the PONG for up to a round trip plus maxQueueTime.
//
// Arriving bytes are not enough: on a fast link, other subscriptions receive messages while one consumer is stuck.
func (c *conn) isCongested() bool {
	start, limit := time.Now(), c.idleRTT()+maxQueueTime
	c.mu.Lock()
	confirmedBytes := c.pongs.Received + c.confirmed
	c.mu.Unlock()
	c.sendPing()
	for {
		now := time.Now()
		delay, lastAnswered := c.pingDelay(now)
		newBytes := c.Activity.Received.Load() + c.writtenBytes.Load() - confirmedBytes
		switch {
		case delay > limit && newBytes >= minCongestionBytes:
			return true
		case !lastAnswered.Before(start), c.hasEnded():
			return false
		case now.Sub(start) > limit:
			return newBytes >= minCongestionBytes
		}
		time.Sleep(pongPollInterval)
	}
}

// pingDelay returns the round trip of the last PING that was answered, or the age of the oldest unanswered one if that
// is longer. lastAnswered is when the answered PING was sent.
func (c *conn) pingDelay(now time.Time) (delay time.Duration, lastAnswered time.Time) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delay = c.pongs.RTT
	if len(c.pings) > 0 {
		delay = max(delay, now.Sub(c.pings[0].sent))
	}
	return delay, c.pongs.PingSent
}
