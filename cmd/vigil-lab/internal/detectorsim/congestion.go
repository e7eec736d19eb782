package detectorsim

//vigil:pure

import (
	"math/rand/v2"
	"time"
)

// congestion is a link with periods of congestion. In these periods, other data arrives all the time, and
// answers are queued behind this data.
type congestion struct {
	rng        *rand.Rand
	roundTrip  time.Duration
	periods    episodes
	queueDelay distribution  // how long an answer waits in such a period
	interval   time.Duration // between two pieces of data

	dead        bool
	answers     answers
	lastArrival time.Duration // when the answer to the latest probe will arrive; answers keep their order
	lastQueued  time.Duration // when the latest answer that waits behind data will arrive
	nextDataAt  time.Duration // when the next piece of data arrives, if the link is congested then
}

// send implements network. In a period of congestion, the answer waits behind other data.
func (c *congestion) send(now time.Duration) {
	if c.dead {
		return
	}
	at := now + c.roundTrip
	if _, congested := c.periods.advanceTo(now); congested {
		at += c.queueDelay(c.rng)
		c.lastQueued = max(at, c.lastArrival)
	}
	at = max(at, c.lastArrival)
	c.lastArrival = at
	c.answers.add(answer{at: at, answered: now + c.roundTrip/2, probeSent: now})
}

func (c *congestion) next() time.Duration { return min(c.answers.next(), c.nextData()) }

// nextData returns when the next piece of data arrives.
func (c *congestion) nextData() time.Duration {
	switch {
	case c.dead:
		return never
	case c.nextDataAt <= c.lastQueued: // an answer is still queued behind this data
		return c.nextDataAt
	default: // data arrives only in a period of congestion: the current or the next one
		return max(c.nextDataAt, c.periods.start)
	}
}

// advance implements network. The next event is the arrival of an answer or of other data.
func (c *congestion) advance() (arrival, bool) {
	data := c.nextData()
	if c.answers.next() <= data {
		return c.answers.take()
	}
	c.nextDataAt = data + c.interval
	c.periods.advanceTo(c.nextDataAt) // advances to the next period if this one has ended
	return arrival{}, true            // bytes have arrived, but they are not an answer
}

func (c *congestion) killPeer(now time.Duration) {
	c.dead = true
	c.answers.dropUnsent(now)
}

func (c *congestion) reconnect(now time.Duration) {
	c.answers, c.lastArrival, c.lastQueued = c.answers[:0], now, now
}
