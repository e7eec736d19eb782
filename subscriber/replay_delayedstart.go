package subscriber

//vigil:pure

import (
	"cmp"
	"time"

	"vigil/internal/protocol/jsapi"
)

// delayedStart records that a lost connection delays the first consumer of a subscription. That
// consumer then starts by time, so the server's clock must not jump during the outage.
type delayedStart struct {
	since  time.Time // zero without a delay
	isOver bool      // the first consumer has started
}

func (d *delayedStart) begin(since time.Time) { d.since = cmp.Or(d.since, since) }
func (d *delayedStart) end()                  { d.isOver = true }
func (d *delayedStart) isActive() bool        { return !d.since.IsZero() && !d.isOver }

// serverTime returns the beginning of the delay by the server's clock.
func (d *delayedStart) serverTime(s *jsapi.Stream, now time.Time) time.Time {
	byWallClock := now.Round(0).Sub(d.since) // the monotonic clock stops in a suspend
	return s.Timestamp.Add(-max(now.Sub(d.since), byWallClock))
}

// delayStart is called after a lost connection. It has no effect once a consumer has started.
func (c *cursor) delayStart(since time.Time) { c.delay.begin(since) }

// backdateStart makes a subscription "from now on" include the messages that were stored while a
// lost connection delayed its first consumer. now is when s arrived, so the start is early by the
// time that s was on its way. With any start, the stream may have removed such messages.
func (c *cursor) backdateStart(s *jsapi.Stream, now time.Time) {
	if c.hasPosition() || !c.delay.isActive() {
		return
	}
	hasTime := !s.Timestamp.IsZero() // nats-server 2.9 does not send it
	since := c.delay.serverTime(s, now)
	mayBeRecreated := s.Created.After(since)
	mayLackSome := s.State.Removed() > 0 && c.start.kind != atSequence // moveToStart counts those
	if !hasTime || mayBeRecreated || mayLackSome {
		c.loseTrack()
	}
	if c.start.kind == atEnd && hasTime && !c.noStream && !s.State.LastTime.Before(since) {
		c.start = startPosition{kind: atTime, time: since}
	}
}
