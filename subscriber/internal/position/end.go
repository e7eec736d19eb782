package position

import (
	"errors"
	"fmt"
	"time"

	"vigil/internal/protocol/jsapi"
)

// This file finds out what has become of the known end, and where new messages begin if the stream has lost it.

// knownEnd is the newest message that the stream is known to have stored.
type knownEnd struct {
	ID
	maxSize     uint64 // of that message, in bytes
	wasReceived bool   // so the link has carried it once
	// seenAt is the server's time at the last state that had it. nats-server gives a sequence without
	// interest a coarse time, which can be before that of earlier messages.
	seenAt int64
}

func endOf(stream *jsapi.Stream) knownEnd {
	s := &stream.State
	return knownEnd{ID: ID{s.LastSeq, unixNano(s.LastTime)}, maxSize: s.Bytes, seenAt: unixNano(stream.Timestamp)}
}

// unixNano returns 0 for a time that the server has not sent.
func unixNano(t time.Time) int64 {
	if t.Before(time.Unix(0, 0)) {
		return 0
	}
	return t.UnixNano()
}

// newAfter returns the time after which a message up to e.seq can only be stored with a used sequence.
func (e *knownEnd) newAfter() int64 { return max(e.stored, e.seenAt) }

// endKind shows what has become of a knownEnd.
type endKind uint8

const (
	endNotChecked endKind = iota // the new consumer will check it, or the reader has no position
	endKept
	endLost
	endRemoved // the stream has removed it, and has no newer message with an earlier sequence
	endAwaited // a replicated stream ends before it
	endUnknown // only a request for messages could show it
)

// endVerdict is the result of a check of the knownEnd.
type endVerdict struct {
	kind     endKind
	firstNew uint64 // with endLost, the sequence at which the new messages begin; 0 if that is unknown
}

// lacksPlace reports whether the first message that was stored after the knownEnd would complete the verdict.
func (v endVerdict) lacksPlace() bool {
	return v.kind == endUnknown || v.kind == endLost && v.firstNew == 0
}

// judgeState returns the verdict that a state of the stream allows without further requests.
func (e *knownEnd) judgeState(stream *jsapi.Stream) endVerdict {
	s := &stream.State
	isShorter := s.LastSeq < e.seq
	hasNewer := unixNano(s.LastTime) > e.newAfter()
	switch {
	case e.seq == 0, s.LastSeq == e.seq && !hasNewer:
		return endVerdict{kind: endKept}
	case isShorter && hasNewer:
		return endVerdict{kind: endLost}
	case isShorter && stream.IsReplicated():
		return endVerdict{kind: endAwaited}
	case isShorter:
		return endVerdict{endLost, s.LastSeq + 1}
	case s.FirstKept() > e.seq:
		return endVerdict{kind: endRemoved}
	case s.FirstSeq == e.seq && unixNano(s.FirstTime) == e.stored: // a consumer would not show the position 0
		return endVerdict{kind: endKept}
	}
	return endVerdict{kind: endUnknown}
}

// judgeSame applies the time of the message that now has the sequence of the knownEnd.
func (e *knownEnd) judgeSame(stored int64, s *jsapi.StreamState) endVerdict {
	switch {
	case stored == e.stored:
		return endVerdict{kind: endKept}
	case stored < e.stored: // the server's clock has gone back, so no time shows where the new messages begin
		return endVerdict{endLost, s.FirstKept()}
	}
	return endVerdict{kind: endLost}
}

// judgeNext adds to a verdict the first message that was stored after the knownEnd. It is zero if
// that message does not exist.
func (e *knownEnd) judgeNext(v endVerdict, next ID, stream *jsapi.Stream) endVerdict {
	firstNew := stream.State.LastSeq + 1
	if next.seq > 0 {
		firstNew = min(firstNew, next.seq)
	}
	// nats-server 2.10 ignores the time in the request. A time in the future is from a wrong clock.
	isUsable := next.seq == 0 || next.seq > e.seq || e.newAfter() < next.stored && next.stored <= stream.Timestamp.UnixNano()
	switch {
	case !isUsable:
		return v
	case v.kind == endLost || firstNew <= e.seq:
		return endVerdict{endLost, min(firstNew, e.seq)}
	}
	return endVerdict{kind: endRemoved}
}

// judgeStart is judgeNext for the start of a consumer, which shows no time.
func (e *knownEnd) judgeStart(v endVerdict, next TimePlace, stream *jsapi.Stream) endVerdict {
	mayBeLateReplica := stream.IsReplicated() && !next.HasMessage && next.Seq <= e.seq // that starts at its own end
	switch {
	case next.Seq == 0 || mayBeLateReplica:
		return v
	case v.kind == endLost || next.Seq <= e.seq:
		return endVerdict{endLost, min(next.Seq, e.seq)}
	}
	return endVerdict{kind: endRemoved}
}

// isSkippedBy reports whether a durable consumer has passed new messages that it may not have delivered.
func (v endVerdict) isSkippedBy(c *jsapi.Consumer, s *jsapi.Stream) bool {
	if s.Config.Storage == "memory" && !s.IsReplicated() { // a restart has also taken the consumer back to its start
		return v.kind == endLost && c.Config.StartSeq > max(v.firstNew, 1)
	}
	return v.kind == endLost && max(c.Delivered.Stream, c.FinishedTo()) >= v.firstNew
}

var errStreamRecreated = errors.New("the stream was deleted and created again; " +
	"messages that only the old stream had are lost")

var errLostEnd = errors.New("the stream has lost its last messages, as in a power loss or a restore; " +
	"it uses their sequences again")

// skippedError is the error for a consumer that the reader must not change, and that has passed new messages.
// Other programs may have brought it there since the stream has lost its end.
func skippedError(consumer *jsapi.Consumer, stream *jsapi.Stream, firstNew uint64, lost knownEnd) error {
	place := fmt.Sprint("sequence ", max(firstNew, stream.State.FirstKept()))
	if firstNew == 0 {
		place = "the first message after " + time.Unix(0, lost.newAfter()).UTC().Format(time.RFC3339Nano)
	}
	return fmt.Errorf("%w; reading continues, but consumer %s may have skipped new messages, unless another program has "+
		"handled them; if they are missing, reset it to %s, which also repeats the handled ones", errLostEnd, consumer.Name, place)
}

// aheadError is the error for a consumer whose position is after the end of its stream. It would
// skip the next messages.
func aheadError(consumer *jsapi.Consumer, stream *jsapi.Stream) error {
	return fmt.Errorf("consumer %s is at sequence %d, but stream %s ends at %d: "+
		"the server may have lost messages in a crash",
		consumer.Name, consumer.Delivered.Stream, stream.Config.Name, stream.State.LastSeq)
}

// refuseAhead adds the remedy to aheadError, for a consumer that the reader must not change.
func refuseAhead(consumer *jsapi.Consumer, stream *jsapi.Stream) error {
	return fmt.Errorf("%w; the consumer would skip the next ones, so reset it, or delete it and "+
		"add it again; %s", aheadError(consumer, stream), jsapi.RepeatWarning)
}

// RestoreSign is what the states of a stream and its durable consumer show about a restore.
type RestoreSign uint8

// The signs.
const (
	NoRestore      RestoreSign = iota
	ShowsRestore               // no further look is needed
	MayGrow                    // a restore would add more old messages
	MayGetOldFirst             // the stream is empty; a restore would begin with an old message
)

// SignOfRestore judges a stream and its durable consumer, which may be nil. Only a consumer that is missing or ahead
// makes a reader wait.
func SignOfRestore(stream *jsapi.Stream, consumer *jsapi.Consumer, hasPosition bool) RestoreSign {
	isMissing := consumer == nil
	isAhead := !isMissing && consumer.IsAheadOf(stream)
	// Such a reader finds its place again after any wait. But an interest stream drops messages without a consumer.
	canWait := hasPosition && stream.Config.Retention != jsapi.Interest
	// A cluster lists the consumers of a backup only at the end. One that is created before with such a name may never answer.
	isClustered := stream.Cluster.Name != ""
	switch {
	case isAhead && consumer.IsInRestoreOf(stream) && (stream.EndsWithOlderMessage() || stream.MayAwaitRestore() && canWait):
		return ShowsRestore
	case stream.MayBeInRestore() && (isAhead || isMissing && (hasPosition || isClustered)):
		return MayGrow
	case stream.MayAwaitRestore() && (isAhead || isMissing && canWait):
		return MayGetOldFirst
	}
	return NoRestore
}
