package client

//vigil:pure

import (
	"bytes"
	"time"

	"vigil/internal/client/search"
	"vigil/internal/moment"
	"vigil/internal/wire"
)

// When the only server is back, its clients reconnect in random order. A subscriber that returned after this client would
// miss its whole reconnect buffer. So the messages stay queued until Vigil's subscribers can be back.

const (
	// RestartWait is the shortest of these waits. Subscribers try again within search.MaxWaitAtFirst, and the rest is for
	// their login.
	RestartWait = search.MaxWaitAtFirst + 250*time.Millisecond
	// maxFutileWaits limits the sum of the waits in a row whose connection has ended first. A server that keeps crashing
	// would otherwise never get a message.
	maxFutileWaits = 5 * time.Second
)

// absence describes the time in which the client had no connection.
type absence struct {
	length           time.Duration
	shortLived       int  // as search.Request.ShortLived
	wasServerAway    bool // false if only the connection has ended, and its server answered the first attempt
	knowsOtherServer bool // the subscribers may have been there
}

// subscribersWait returns the time that subscribers need to return, if they have had the same absence.
func (a absence) subscribersWait() time.Duration {
	if !a.wasServerAway || a.knowsOtherServer {
		return 0
	}
	backoff := search.NextAttemptWithin(a.length, a.shortLived)
	return max(RestartWait, backoff+backoff/8)
}

// sendDelay is the time in which a new connection sends no messages. PINGs, PONGs and SUBs are sent as usual.
type sendDelay struct {
	began  time.Time
	until  time.Time     // zero without a delay
	futile time.Duration // for maxFutileWaits
}

func (d *sendDelay) isOn() bool { return !d.until.IsZero() }

func (d *sendDelay) begin(now time.Time, length time.Duration) {
	d.began = now
	d.until = now.Add(min(length, maxFutileWaits-d.futile))
}

// endBefore leaves at least half of the time until a deadline for the messages and their answers. It ignores a deadline
// that is zero or has passed.
func (d *sendDelay) endBefore(now, deadline time.Time) {
	if d.isOn() && deadline.After(now) {
		d.until = moment.First(d.until, now.Add(deadline.Sub(now)/2))
	}
}

// interrupt is called when the connection is lost.
func (d *sendDelay) interrupt(now time.Time) {
	if d.isOn() {
		*d = sendDelay{futile: d.futile + now.Sub(d.began)}
	}
}

// needsSubscribers reports whether a queued message would be lost without a sign if it had no subscriber. A request gets
// "no responders" in that case, and JetStream's subjects are for the server itself.
func (q *outQueue) needsSubscribers() bool {
	isFound := false
	for _, c := range q.chunks {
		c.eachWithReceipt(func(_, _ int, op *wire.Op, r *Receipt) {
			isRequest := r != nil && r.IsRequest
			if !isRequest && !bytes.HasPrefix(op.Subject, []byte("$JS.")) {
				isFound = true
			}
		})
		if isFound {
			return true
		}
	}
	return false
}

// firstDeadline returns the next time after now at which a queued request times out, or a message is older than maxAge.
// A maxAge of 0 is no limit. The result is zero if there is no such time.
func (q *outQueue) firstDeadline(now time.Time, maxAge time.Duration) (first time.Time) {
	for _, c := range q.chunks {
		if maxAge > 0 && !c.since.IsZero() {
			expires := moment.Max(c.since.Add(maxAge), now.Add(time.Nanosecond)) // messages are dropped a little late
			first = moment.First(first, expires)
		}
		for _, r := range c.receipts {
			if r.Deadline.After(now) {
				first = moment.First(first, r.Deadline)
			}
		}
	}
	return first
}
