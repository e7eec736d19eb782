package position

import (
	"math"
	"time"

	"vigil/internal/protocol/jsapi"
)

// These types collect what the deliveries show about the gaps of a reader of some subjects.

// serverClock converts the server's times. It errs by up to a round trip, and then takes a message
// for older than it is.
type serverClock struct {
	server int64 // Unix ns
	local  time.Time
}

// set applies the time in the answer to a request.
func (c *serverClock) set(server, requestedAt time.Time) {
	if server.IsZero() { // nats-server 2.9
		server = requestedAt
	}
	*c = serverClock{server.UnixNano(), requestedAt}
}

// at returns the server's time, or a later one.
func (c *serverClock) at(now time.Time) int64 { return c.server + int64(now.Sub(c.local)) }

// storedAt returns the local time at which a message that has just arrived was stored.
func (c *serverClock) storedAt(d *jsapi.Delivery, now time.Time) time.Time {
	age := c.at(now) - d.Stored
	if age < 0 { // the server's clock is faster
		*c = serverClock{d.Stored, now}
		return now
	}
	return now.Add(-time.Duration(age))
}

// announcements finds messages that a consumer has announced as pending, and never delivers.
//
// New messages can hide such a loss in the number of pending ones. So it also follows one earlier
// announcement until all its messages have arrived, or a message that was stored after it.
type announcements struct{ latest, earlier announcement }

type announcement struct {
	left uint64 // messages that have not arrived
	at   int64  // by the server's clock
}

// arrive records the first delivery of a message, and returns how many are lost for certain.
func (a *announcements) arrive(d *jsapi.Delivery, serverNow int64) (lost uint64) {
	lost = max(a.latest.arrive(d.Stored), a.earlier.arrive(d.Stored))
	return lost + a.announce(d.Pending, serverNow)
}

func (a *announcement) arrive(stored int64) (lost uint64) {
	if stored > a.at {
		lost, a.left = a.left, 0
		return lost
	}
	a.left -= min(a.left, 1)
	return 0
}

// announce records how many messages are pending, and returns how many are lost for certain.
func (a *announcements) announce(pending uint64, serverNow int64) (lost uint64) {
	expected := max(a.latest.left, a.earlier.left)
	lost = expected - min(expected, pending)
	a.earlier.left -= min(a.earlier.left, lost) // the lost ones may be these
	a.latest = announcement{pending, serverNow}
	if a.earlier.left == 0 {
		a.earlier = a.latest
	}
	return lost
}

// briefDelay is how long a message may wait in the stream although its reader keeps up, in
// addition to the time on the link. A removal within this time looks like traffic on other subjects.
// So can that of a message which the server never announces as pending: in a paused consumer, a work
// queue or an interest stream.
const briefDelay = 20 * time.Millisecond

// readiness knows which sequences were stored while the consumer would have delivered a message at
// once. A gap among those had only other subjects, whatever the stream has removed since.
type readiness struct {
	roundTrip    time.Duration // of the connection; it is in each measured delay, and in the clock's error
	delayedSince time.Time     // zero while the reader is ready
	readyAt      time.Time     // the end of the last delay that was not brief
	fullUntil    time.Time     // the end of the last delay for space in the queue
	// delayedTo is the last sequence that may have been stored during such a delay. It is
	// MaxUint64 until a state of the stream shows it.
	delayedTo uint64
}

// delay records that messages wait in the stream: for an ack, a pull request, or those before them.
func (r *readiness) delay(since time.Time) {
	if r.delayedSince.IsZero() || since.Before(r.delayedSince) {
		r.delayedSince = since
	}
}

// interrupt records a delay of unknown length.
func (r *readiness) interrupt(now time.Time) { r.delay(now.Add(-time.Hour)) }

// resume ends a delay.
func (r *readiness) resume(now time.Time) {
	if r.isLate(now) {
		r.readyAt = now
		r.delayedTo = math.MaxUint64
	}
	r.delayedSince = time.Time{}
}

func (r *readiness) isLate(now time.Time) bool {
	return !r.delayedSince.IsZero() && now.Sub(r.delayedSince) > briefDelay+2*r.roundTrip
}

// covers reports whether the reader was ready for all messages after this sequence.
func (r *readiness) covers(seq uint64, now time.Time) bool {
	return seq >= r.delayedTo && !r.isLate(now)
}

// needsState reports whether a state of the stream would end the doubt from a delay.
func (r *readiness) needsState() bool {
	return r.delayedTo == math.MaxUint64 && r.delayedSince.IsZero()
}

// handleState applies a state of the stream. The ledger is at position.
func (r *readiness) handleState(s *jsapi.StreamState, requestedAt time.Time, position uint64) {
	if r.delayedTo != math.MaxUint64 || requestedAt.Before(r.readyAt) {
		return
	}
	r.delayedTo = s.LastSeq
	hasAllAhead := s.FirstKept() <= position+1 && s.HolesIn(position+1, s.LastSeq) == 0
	if hasAllAhead && r.delayedSince.IsZero() {
		r.delayedTo = min(position, s.LastSeq)
	}
}
