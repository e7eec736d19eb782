package client

//vigil:pure

import (
	"bytes"
	"slices"
	"time"

	"vigil/internal/client/search"
	"vigil/internal/moment"
	"vigil/internal/subject"
	"vigil/internal/wire"
)

// When the only server is back, its clients reconnect in random order. A subscriber that returned after this client would
// miss its whole reconnect buffer. So the messages stay queued until Vigil's subscribers can be back.

const (
	// RestartWait is the shortest of these waits. Subscribers try again within search.MaxWaitAtFirst, and the rest is for
	// their login.
	RestartWait = search.MaxWaitAtFirst + 250*time.Millisecond
	// minUnreachable is how long attempts must have failed if the same process answers again. Single failures only show
	// that this client has a bad link.
	minUnreachable = 250 * time.Millisecond
	// maxFutileWaits limits the sum of the waits in a row whose connection has ended first. A server that keeps crashing
	// would otherwise never get a message.
	maxFutileWaits = 5 * time.Second
	// minSendTime is the time before a deadline that RestartWait must leave for the messages and their answers.
	minSendTime = 250 * time.Millisecond
)

// absence describes the time in which the client had no connection.
type absence struct {
	length           time.Duration
	shortLived       int  // as search.Request.ShortLived
	wasServerAway    bool // false if only the connection has ended, and the same process has soon answered again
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
	least  time.Duration // nothing makes the delay shorter
	futile time.Duration // for maxFutileWaits
}

func (d *sendDelay) isOn() bool { return !d.until.IsZero() }

func (d *sendDelay) begin(now time.Time, length, least time.Duration) {
	d.began, d.least = now, least
	d.until = now.Add(max(least, min(length, maxFutileWaits-d.futile)))
}

// endBefore ends the delay in time for a deadline, unless that is zero or has passed. The delay gets half of the time
// that is left, or more for RestartWait: a shorter one usually costs messages.
func (d *sendDelay) endBefore(now, deadline time.Time) {
	if !d.isOn() || !deadline.After(now) {
		return
	}
	half := now.Add(deadline.Sub(now) / 2)
	usual := moment.Min(d.began.Add(RestartWait), deadline.Add(-minSendTime))
	end := moment.Max(half, usual)
	d.until = moment.Min(d.until, moment.Max(end, d.began.Add(d.least)))
}

// wasInterrupted reports whether the previous connection has ended during its delay.
func (d *sendDelay) wasInterrupted() bool { return d.futile > 0 }

// interrupt is called when the connection is lost.
func (d *sendDelay) interrupt(now time.Time) {
	if d.isOn() {
		*d = sendDelay{futile: d.futile + moment.Min(now, d.until).Sub(d.began)}
	}
}

// needsSubscribers reports whether a queued message is for all subscribers, so that a late one would miss it. A request needs
// only one, and JetStream's messages are for the server itself.
func (q *outQueue) needsSubscribers() bool {
	isFound := false
	for _, c := range q.chunks {
		c.eachWithReceipt(func(_, _ int, op *wire.Op, r *Receipt) {
			if !r.isRequest() && !q.isForJetStream(op.Subject) {
				isFound = true
			}
		})
		if isFound {
			return true
		}
	}
	return false
}

func (q *outQueue) isForJetStream(subj []byte) bool {
	holds := func(pattern string) bool { return subject.Match(pattern, subj) }
	return bytes.HasPrefix(subj, []byte("$JS.")) || slices.ContainsFunc(q.inStreams, holds)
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
			if r.isAwaited() {
				deadline, _ := r.Request.Deadline()
				first = moment.First(first, deadline)
			}
		}
	}
	return first
}
