package position

import (
	"errors"
	"time"

	"vigil/internal/protocol/jsapi"
)

// Inquiry collects the evidence of one start. It shares no memory with its Identity, so Run needs no lock.
type Inquiry struct {
	// From before the first request.
	end                  knownEnd
	isAwaited, isDoubted bool

	nextDelivery uint64 // of a Cursor, from before the request for its consumer

	// From the plan.
	stream           *jsapi.Stream
	consumer         *jsapi.Consumer // the durable one, or nil
	isNew            bool            // the stream looks like another one
	isConsumerBehind bool            // it has forgotten deliveries
	hasKeptRunning   bool            // only the network has probably failed since the last start
	isDue            bool
	isTrusted        bool // the state of the stream is enough, so a slow link need not carry a message twice

	verdict  endVerdict
	deletion deletion
}

// Evidence makes the requests of an Inquiry. A result is zero if the stream has no such message.
type Evidence interface {
	Message(seq uint64) (jsapi.Message, error)
	FirstMessageFrom(time.Time) (jsapi.Message, error)
	// PlaceOf finds a time without a download.
	PlaceOf(time.Time) (TimePlace, error)
	// MayGet reports whether an answer with a message of this size would pass each leaf connection.
	MayGet(size uint64) bool
	// HasLostAnswer reports whether the connection was lost during the last call of Message. After a lost end, a large
	// message may have that sequence.
	HasLostAnswer() bool
}

// ErrRefused is the error of an Evidence for a request that the login may not make.
var ErrRefused = errors.New("the login lacks the permission")

// TimePlace is the place at which a consumer with a start time begins.
type TimePlace struct {
	// Seq is the sequence of the first message from that time on, or the next sequence. nats-server may pass messages of
	// other subjects. It is 0 if the server does not show it.
	Seq        uint64
	HasMessage bool // of the subscription's subject, at Seq or later
}

// maxSmallMessage limits the messages that a start requests without need. They may have any subject. A large answer makes a
// server close a slow connection, and the next start would request it again.
const maxSmallMessage = 64 << 10

// Run finds out what has become of the known end. After an error, the verdict so far stays valid.
func (q *Inquiry) Run(ask Evidence) error {
	if !q.isDue {
		return nil
	}
	s := q.stream
	q.verdict = q.end.judgeState(s)
	if q.verdict.kind == endUnknown && q.isTrusted && !q.isAwaited {
		q.verdict.kind = endKept
	}
	err := q.askForMessages(ask)
	switch {
	case err != nil && !errors.Is(err, ErrRefused), !q.verdict.lacksPlace():
		return err
	case s.State.Messages > 0 && unixNano(s.State.FirstTime) > q.end.newAfter():
		q.verdict = q.end.judgeNext(q.verdict, ID{s.State.FirstSeq, s.State.FirstTime.UnixNano()}, s)
		return nil
	case s.Config.DeletesAcked() || !s.FindsTimes():
		return q.askForOwnMessage(ask)
	}
	err = q.askByTime(ask)
	if _, isAnswer := errors.AsType[*jsapi.Error](err); isAnswer || errors.Is(err, ErrRefused) {
		return q.askForOwnMessage(ask)
	}
	return err
}

// askForOwnMessage is the last resort. Without an answer, a durable consumer would skip the messages after a lost end.
func (q *Inquiry) askForOwnMessage(ask Evidence) error {
	if q.end.wasReceived && q.end.maxSize > maxSmallMessage {
		return q.askForKnownEnd(ask)
	}
	return nil
}

// askForKnownEnd requests the message that now has that sequence.
func (q *Inquiry) askForKnownEnd(ask Evidence) error {
	isHarmless := isSmall(q.stream.State.Bytes, ask) || ask.MayGet(q.end.maxSize) && !ask.HasLostAnswer()
	if q.verdict.kind != endUnknown || q.end.stored <= 0 || !isHarmless {
		return nil
	}
	same, err := ask.Message(q.end.seq)
	if err == nil && same.Seq > 0 {
		q.verdict = q.end.judgeSame(same.Time.UnixNano(), &q.stream.State)
	}
	return err
}

func isSmall(size uint64, ask Evidence) bool { return size <= maxSmallMessage && ask.MayGet(size) }

// askForMessages requests the known message, and the first one that was stored after it, as far as they are small.
func (q *Inquiry) askForMessages(ask Evidence) error {
	end, s := &q.end, q.stream
	areAllSmall := isSmall(s.State.Bytes, ask)
	if areAllSmall || end.maxSize <= maxSmallMessage {
		if err := q.askForKnownEnd(ask); err != nil {
			return err
		}
	}
	if !q.verdict.lacksPlace() || !areAllSmall {
		return nil
	}
	next, err := ask.FirstMessageFrom(time.Unix(0, end.newAfter()+1))
	if err == nil {
		q.verdict = end.judgeNext(q.verdict, ID{next.Seq, next.Time.UnixNano()}, s)
	}
	return err
}

// askByTime finds the same two places, but learns only their sequences.
func (q *Inquiry) askByTime(ask Evidence) error {
	next, err := ask.PlaceOf(time.Unix(0, q.end.newAfter()+1))
	if err != nil {
		return err
	}
	q.verdict = q.end.judgeStart(q.verdict, next, q.stream)
	if q.verdict.kind != endRemoved || q.stream.IsReplicated() && !q.isDoubted { // with replicas, that is proof enough
		return nil
	}
	same, err := ask.PlaceOf(time.Unix(0, q.end.stored))
	if 0 < same.Seq && same.Seq <= q.end.seq {
		q.verdict.kind = endKept
	}
	return err
}
