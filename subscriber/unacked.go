package subscriber

import (
	"cmp"
	"slices"

	"vigil/internal/jsapi"
	"vigil/subscriber/internal/jsclient"
)

// unackedMsgs holds the messages that a durable consumer has delivered to us and that we have not
// acknowledged yet, and the latest acknowledged ones.
//
// The consumer's max_ack_pending limits how many messages are delivered and not acknowledged. With
// a limit of 1, a crash repeats at most one message, and the order stays the same. But each message
// takes a round trip. So if no other program reads from the consumer, the subscriber raises the
// limit to maxPrefetch. It lowers the limit again when another program starts to read.
//
// After a lost connection, the broker delivers unacknowledged messages again. add drops those that
// the program has handled.
//
// To release a message means to send a nak for it: the broker then delivers it again, to us or to
// another program.
type unackedMsgs struct {
	unhandled []unackedMsg // in order: the program handles the first one now, or will next
	handled   []unackedMsg // the latest ones; their acks may be lost
	toNak     []unackedMsg // released messages whose nak is not sent yet
	toAck     []string     // ack subjects of handled messages that were delivered again
	maxSeq    uint64       // the highest sequence that was added
	isTrimmed bool         // older messages were removed from handled
}

// unackedMsg is a message in a stream.
type unackedMsg struct {
	seq        uint64
	stored     int64  // when the stream stored it, in ns since 1970
	ackSubject string // empty if the consumer does not exist any more
}

// isSame reports whether m has this sequence and time. The sequence is not enough: a broker that
// has lost the end of a stream uses its sequences again.
func (m unackedMsg) isSame(seq uint64, stored int64) bool {
	return m.seq == seq && m.stored == stored
}

// maxPrefetch is the maximum number of unacked messages.
const maxPrefetch = jsclient.MaxPrefetch

// add adds a delivery. It returns false if the message was delivered before; a handled one is then
// acked again.
func (u *unackedMsgs) add(d *jsapi.Delivery, reply string) bool {
	if d.StreamSeq <= u.maxSeq {
		for i := range u.unhandled {
			if u.unhandled[i].isSame(d.StreamSeq, d.Stored) {
				u.unhandled[i].ackSubject = reply
				return false
			}
		}
		if u.wasHandled(d) {
			u.toAck = append(u.toAck, reply)
			return false
		}
	}
	u.maxSeq = max(u.maxSeq, d.StreamSeq)
	u.unhandled = append(u.unhandled, unackedMsg{d.StreamSeq, d.Stored, reply})
	return true
}

// wasHandled reports whether a message was handled before. handled lists only the latest ones; a
// message older than all of them was handled, too.
func (u *unackedMsgs) wasHandled(d *jsapi.Delivery) bool {
	for _, m := range u.handled {
		if m.isSame(d.StreamSeq, d.Stored) {
			return true
		}
	}
	return u.isTrimmed && d.StreamSeq < u.handled[0].seq && d.Stored <= u.handled[0].stored
}

// start is called when the program takes a message. It returns false if the message must be
// skipped: it was released, or was delivered twice.
func (u *unackedMsgs) start(d *jsapi.Delivery) bool {
	for i, m := range u.unhandled {
		if m.isSame(d.StreamSeq, d.Stored) {
			copy(u.unhandled[1:], u.unhandled[:i]) // move m to the front
			u.unhandled[0] = m
			return true
		}
	}
	return false
}

// finish marks the first message as handled, and returns its ack subject.
func (u *unackedMsgs) finish() string {
	if len(u.unhandled) == 0 {
		return "" // it was released meanwhile
	}
	m := u.unhandled[0]
	u.unhandled = u.unhandled[1:]
	if len(u.unhandled) == 0 {
		u.unhandled = nil
	}
	if len(u.handled) >= 4*maxPrefetch { // keep the newer half
		u.handled = append(u.handled[:0], u.handled[len(u.handled)-2*maxPrefetch:]...)
		u.isTrimmed = true
	}
	u.handled = append(u.handled, m)
	return m.ackSubject
}

// release releases all messages except the first keep ones.
func (u *unackedMsgs) release(keep int) {
	if len(u.unhandled) <= keep {
		return
	}
	u.toNak = append(u.toNak, u.unhandled[keep:]...)
	u.unhandled = u.unhandled[:keep]
}

// nak releases a message that was not added.
func (u *unackedMsgs) nak(d *jsapi.Delivery, reply string) {
	u.toNak = append(u.toNak, unackedMsg{d.StreamSeq, d.Stored, reply})
}

// takeNaks returns the ack subjects of the released messages, in the order of the stream. The
// caller must send the naks in this order: the broker delivers the messages in the order of the
// naks.
func (u *unackedMsgs) takeNaks() []string {
	slices.SortFunc(u.toNak, func(a, b unackedMsg) int { return cmp.Compare(a.seq, b.seq) })
	replies := ackSubjects(u.toNak)
	u.toNak = nil
	return replies
}

// expectedAgain returns how many messages a consumer that has just started will deliver again.
func (u *unackedMsgs) expectedAgain(consumer *jsapi.Consumer) int {
	isFirstStart := len(u.unhandled)+len(u.handled) == 0
	if isFirstStart {
		return consumer.Unacked // they were delivered to a program that has ended
	}
	return len(u.toNak)
}

// clearAckSubjects is called when the consumer was deleted: it gets no more acks.
func (u *unackedMsgs) clearAckSubjects() {
	for i := range u.unhandled {
		u.unhandled[i].ackSubject = ""
	}
	u.toNak = nil
	u.toAck = nil
	for i := range u.handled {
		u.handled[i].ackSubject = ""
	}
}

// recentAckSubjects returns the ack subjects of the latest handled messages. After a lost
// connection, the acks are sent again.
func (u *unackedMsgs) recentAckSubjects() []string {
	return ackSubjects(u.handled[max(0, len(u.handled)-maxPrefetch):])
}

// ackSubjects returns the ack subjects of messages that have one.
func ackSubjects(messages []unackedMsg) (replies []string) {
	for _, m := range messages {
		if m.ackSubject != "" {
			replies = append(replies, m.ackSubject)
		}
	}
	return replies
}

// isAckSubject reports whether subject is the ack subject of one of these messages.
func (u *unackedMsgs) isAckSubject(subject string) bool {
	matches := func(m unackedMsg) bool { return m.ackSubject == subject }
	return slices.ContainsFunc(u.unhandled, matches) || slices.ContainsFunc(u.handled, matches)
}
