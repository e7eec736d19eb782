package position

import (
	"cmp"
	"fmt"
	"time"

	"vigil/internal/protocol/jsapi"
)

// This file decides where the first consumer of a subscription starts.

// Start is where a subscription with Replay starts if it has no position yet.
type Start struct {
	kind startKind
	seq  uint64    // for atSequence
	time time.Time // for atTime
}

type startKind uint8

const (
	atEnd startKind = iota // only new messages
	atBeginning
	atSequence
	atTime
)

// FromNow, FromBeginning, FromSequence and FromTime are the options of package subscriber.
func FromNow() Start                { return Start{} }
func FromBeginning() Start          { return Start{kind: atBeginning} }
func FromSequence(seq uint64) Start { return Start{kind: atSequence, seq: seq} }
func FromTime(t time.Time) Start    { return Start{kind: atTime, time: t} }

// Check returns an error if a subscription cannot start at p in this stream.
func (p Start) Check(s *jsapi.Stream) error {
	isInMiddle := p.kind == atSequence || p.kind == atTime
	switch {
	case s.Config.Retention == jsapi.WorkQueue && isInMiddle:
		return fmt.Errorf("stream %s is a work queue, "+
			"which is always read from its beginning; remove FromSequence or FromTime",
			s.Config.Name)
	case p.kind == atSequence && p.seq > s.State.LastSeq+1:
		return fmt.Errorf("FromSequence is %d, but stream %s ends at %d; "+
			"it may have been deleted and created again",
			p.seq, s.Config.Name, s.State.LastSeq)
	}
	return nil
}

// OfWorkers returns the start of a new consumer for Workers.
func (p Start) OfWorkers(s *jsapi.Stream) jsapi.ConsumerConfig {
	now := cmp.Or(s.Timestamp, p.time) // nats-server 2.9 does not send its time
	isFuture := p.kind == atTime && p.time.After(now)
	skipsStored := p.kind == atEnd && s.Config.Retention != jsapi.WorkQueue
	switch {
	case p.kind == atSequence:
		return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverSeq, StartSeq: p.seq}
	case isFuture || skipsStored:
		return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverSeq, StartSeq: s.State.LastSeq + 1}
	case p.kind == atTime && p.time.After(time.Unix(0, 0)):
		return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverTime, StartTime: new(p.time.UTC())}
	}
	return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverAll}
}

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

// backdateStart makes a subscription "from now on" include the messages that were stored while a
// lost connection delayed its first consumer. now is when s arrived, so the start is early by the
// time that s was on its way. With any start, the stream may have removed such messages.
func (c *Cursor) backdateStart(s *jsapi.Stream, now time.Time) {
	if c.HasPosition() || !c.delay.isActive() {
		return
	}
	hasTime := !s.Timestamp.IsZero() // nats-server 2.9 does not send it
	since := c.delay.serverTime(s, now)
	mayBeRecreated := s.Created.After(since)
	mayLackSome := s.State.Removed() > 0 && c.start.kind != atSequence // moveToStart counts those
	if !hasTime || mayBeRecreated || mayLackSome {
		c.identity.addBreak()
	}
	if c.start.kind == atEnd && hasTime && !c.noStream && !s.State.LastTime.Before(since) {
		c.start = Start{kind: atTime, time: since}
	}
}

// checkLaterConsumer gives up the proof if another program may have created the consumer during the
// delay. now must not be before the arrival of s.
func (c *Cursor) checkLaterConsumer(s *jsapi.Stream, existing *jsapi.Consumer, now time.Time) {
	hasSequence := c.HasPosition() && !c.isNewStream(s) && !c.byTime
	hasOurStart := hasSequence && existing.Config.StartSeq == c.startSeq
	if c.delay.isActive() && !hasOurStart && existing.Created.After(c.delay.serverTime(s, now)) {
		c.identity.addBreak()
	}
}
