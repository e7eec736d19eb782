package subscriber

//vigil:pure

import (
	"cmp"
	"fmt"
	"time"

	"vigil/internal/jsapi"
)

// FromBeginning starts the subscription with the oldest message that the stream has.
//
// FromBeginning, FromSequence and FromTime exclude each other. With [Durable] and [Workers] they
// apply only the first time: if the server has a position under that name, the subscription
// continues there.
func FromBeginning() ReplayOption { return startAt(startPosition{kind: atBeginning}) }

// FromSequence starts the subscription with the message that has this sequence in the stream: see
// Msg.Sequence. The first message has sequence 1. If the stream has dropped that message, the
// subscription starts with the next one that it has, and an EventCaughtUp reports the dropped
// messages. It also reports later ones that were deleted before the start.
//
// It is an error if seq is higher than the sequence of the next message that the stream will store.
// The sequence is then probably from a stream that was deleted.
func FromSequence(seq uint64) ReplayOption {
	return startAt(startPosition{kind: atSequence, seq: seq})
}

// FromTime starts the subscription with the first message that was stored at t or later, by the
// broker's clock. If t is in the future, the subscription starts with the messages that are stored
// from now on.
func FromTime(t time.Time) ReplayOption { return startAt(startPosition{kind: atTime, time: t}) }

// startPosition is where a subscription with Replay starts if it has no position yet.
type startPosition struct {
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

func startAt(p startPosition) ReplayOption {
	return ReplayOption{func(o *replayOptions) {
		o.start = p
		o.starts = o.starts + 1
	}}
}

// check returns an error if a subscription cannot start at p in this stream.
func (p startPosition) check(s *jsapi.Stream) error {
	isInMiddle := p.kind == atSequence || p.kind == atTime
	switch {
	case s.Config.Retention == jsapi.WorkQueue && isInMiddle:
		return fmt.Errorf("%w: stream %s is a work queue, "+
			"which is always read from its beginning; remove FromSequence or FromTime",
			ErrBadOption, s.Config.Name)
	case p.kind == atSequence && p.seq > s.State.LastSeq+1:
		return fmt.Errorf("%w: FromSequence is %d, but stream %s ends at %d; "+
			"it may have been deleted and created again",
			ErrBadOption, p.seq, s.Config.Name, s.State.LastSeq)
	}
	return nil
}

// ofWorkers returns the start of a new consumer for Workers.
func (p startPosition) ofWorkers(s *jsapi.Stream) jsapi.ConsumerConfig {
	now := cmp.Or(s.Timestamp, p.time) // nats-server 2.9 does not send its time
	switch {
	case p.kind == atSequence:
		return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverSeq, StartSeq: p.seq}
	case p.kind == atTime && p.time.After(now):
		return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverSeq, StartSeq: s.State.LastSeq + 1}
	case p.kind == atTime && p.time.After(time.Unix(0, 0)):
		return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverTime, StartTime: new(p.time.UTC())}
	}
	return jsapi.ConsumerConfig{DeliverPolicy: jsapi.DeliverAll}
}
