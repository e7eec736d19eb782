package position

import (
	"time"

	"vigil/internal/protocol/jsapi"
)

// reservedAfterLoss is how long our unacked messages are still reserved for us after we have
// detected a lost connection. The broker delivers them to another program 5 s (ack_wait) after the
// last in-progress message. That message was sent up to 1 s before the connection failed, and the
// detection took up to 2 s. So at least 2 s remain.
const reservedAfterLoss = time.Second

// EarlyCheckDelay is the time from the start of a subscription to its second check for other programs. They need that
// time to renew their request, or to send their first one if they have started together with us.
const EarlyCheckDelay = 125 * time.Millisecond

// prefetch chooses max_ack_pending of a durable consumer. It is 1 at each start, and rises to limit while the program is
// alone. Messages are then prefetched, and need no round trip each.
type prefetch struct {
	limit int // the highest max_ack_pending that we may set
	// wasRaised is set if max_ack_pending has been above 1 since the start. It stays when the value
	// falls, because the prefetched messages do.
	wasRaised bool
	stoppedAt time.Time // when we last stopped reading
}

// NeedsEarlyCheck reports whether a check after EarlyCheckDelay may raise max_ack_pending. Only the first start has one: after an
// outage, other programs may still be reconnecting.
func (c *Cursor) NeedsEarlyCheck() bool {
	return c.prefetch.stoppedAt.IsZero() && c.prefetch.limit > 1 && c.sharing.soleChecks == 1
}

// NeedsPrefetchCheck reports whether another max_ack_pending could shorten a wait.
func (c *Cursor) NeedsPrefetchCheck() bool {
	waitsForNext := c.hasPending && len(c.unacked.unhandled) <= 1
	waitsForOthers := c.unacked.early > 0 && c.sharing.hasRequest
	return c.durable && c.prefetch.limit > 1 && (waitsForNext || waitsForOthers)
}

// ChoosePrefetch returns the max_ack_pending to set. heldSince is the number of messages that we had at the request for
// consumer, or have got since. Its answer also includes those whose acks are in flight.
func (c *Cursor) ChoosePrefetch(consumer *jsapi.Consumer, heldSince int) int {
	ourUnacked := max(1, heldSince, len(c.unacked.unhandled)+len(openAckSubjects(c.unacked.handled, consumer)))
	isDecided := c.sharing.checkForPrefetch(consumer, ourUnacked, c.lastSeq)
	n := consumer.Config.MaxAckPending
	switch {
	case !isDecided:
		return n
	case c.sharing.soleChecks == 0:
		return 1
	case c.sharing.isAlone():
		n = c.prefetch.limit
	}
	c.prefetch.wasRaised = c.prefetch.wasRaised || n > 1
	return n
}

// LimitPrefetch is called if the server allows at most this max_ack_pending.
func (c *Cursor) LimitPrefetch(n int) { c.prefetch.limit = n }

// FailPrefetch is called if max_ack_pending was not set. The checks begin again.
func (c *Cursor) FailPrefetch() { c.sharing.soleChecks = 0 }

// IsStillOurs reports whether no other program can have received the messages that we released.
// isRaised is true if the consumer is our own, and has a max_ack_pending above 1: another program would have set it to 1.
func (c *Cursor) IsStillOurs(isRaised bool, now time.Time) bool {
	return isRaised || !c.prefetch.wasRaised && now.Sub(c.prefetch.stoppedAt) < reservedAfterLoss
}
