package position

import (
	"fmt"
	"slices"
	"time"

	"vigil/internal/protocol/jsapi"
)

// With Durable, Retry repeats our own copy of a message, and sends no nak. So the attempts do not end
// when the server removes the message. This file decides when to look for that, and what follows.

// removal shows whether the server still has an unhandled message of Durable.
type removal uint8

const (
	notRemoved removal = iota
	// removedOnPurpose is for a message that an operator has deleted, purged or terminated. It gets no
	// second attempt.
	removedOnPurpose
	// maybeEvicted is for a message that a limit may have removed. Our copy is the only one, and the
	// program's database may only be down, so the attempts continue.
	maybeEvicted
)

// removalCheck decides when to look for removed messages: after each removalInterval in which the program
// has retried the same message. So a short fault of the program costs no request.
type removalCheck struct {
	retried    ID
	dueAt      time.Time
	isReported bool // an event has named the reason why the reader waits for this message
}

// TakeRemovalCheck reports whether a check is due.
func (c *Cursor) TakeRemovalCheck(now time.Time) bool { return c.removal.take(&c.unacked, now) }

func (c *removalCheck) take(u *unackedMsgs, now time.Time) bool {
	if len(u.unhandled) == 0 || u.unhandled[0].passes < 2 {
		return false
	}
	if first := u.unhandled[0].ID; first != c.retried {
		*c = removalCheck{retried: first, dueAt: now.Add(removalInterval)}
	}
	if now.Before(c.dueAt) {
		return false
	}
	c.dueAt = now.Add(removalInterval)
	return true
}

// takeReport returns the reason why the reader waits, if the program retries a message that may be
// evicted. It does so once for each retried message or batch.
func (c *removalCheck) takeReport(u *unackedMsgs, stream string) error {
	i := slices.IndexFunc(u.unhandled, func(m unackedMsg) bool { return m.passes > 1 && m.removal == maybeEvicted })
	if i < 0 || c.isReported || u.unhandled[0].ID != c.retried {
		return nil
	}
	c.isReported = true
	return fmt.Errorf("later messages wait while the program retries message %d of stream %s, which the server "+
		"no longer delivers; a limit may have removed it, so the attempts continue with the program's copy; "+
		"repair the cause of the retries, or restart the program to give the message up", u.unhandled[i].seq, stream)
}

// maxBatchHoleList limits the bytes of a list of holes for a retried batch. The request is repeated,
// and the connection may be slow.
const maxBatchHoleList = 64 << 10

// NeedsHoles reports whether a check should request the list of the stream's holes. A long list is
// only worth it for a batch: the consumer's ack floor shows no removal after an unacked message.
func (c *Cursor) NeedsHoles(s *jsapi.StreamState) bool {
	u := &c.unacked
	isBatch := len(u.unhandled) > 1 && u.unhandled[1].passes > 0
	return s.HasFewHoles() || isBatch && s.Holes() > 0 && s.HoleListSize() <= maxBatchHoleList
}

// MarkRemoved records which of the queued messages the server no longer has. A mark stays: an
// operator may lift a limit after it has evicted messages. It may return the reason why the reader waits.
func (c *Cursor) MarkRemoved(consumer *jsapi.Consumer, stream *jsapi.Stream) error {
	u := &c.unacked
	for i, m := range u.unhandled[:u.admitted()] {
		if m.removal == notRemoved {
			u.unhandled[i].removal = removalOf(m, consumer, stream)
		}
	}
	return c.removal.takeReport(u, stream.Config.Name)
}

// DropRemoved reports whether an operator has removed the current message. It then counts as dropped.
func (c *Cursor) DropRemoved() (isDropped bool) {
	isDropped = len(c.unacked.unhandled) > 0 && c.unacked.unhandled[0].removal == removedOnPurpose
	if isDropped {
		c.ledger.loss.dropped++
	}
	return isDropped
}

func removalOf(m unackedMsg, consumer *jsapi.Consumer, stream *jsapi.Stream) removal {
	isDeleted := m.seq < stream.State.FirstKept() || slices.Contains(stream.State.Deleted, m.seq)
	// Without an ack subject, the message is from an earlier consumer, and this one may start after it.
	isFinished := m.ackSubject != "" && m.seq <= consumer.FinishedTo()
	mayBeGivenUp := !isDeleted && consumer.Config.MaxDeliver > 0
	switch {
	case !isDeleted && !isFinished:
		return notRemoved
	case mayBeGivenUp || stream.MayEvict(m.seq, time.Unix(0, m.stored)):
		return maybeEvicted
	}
	return removedOnPurpose
}
