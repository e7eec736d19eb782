package position

import (
	"cmp"
	"math"
	"slices"

	"vigil/internal/protocol/jsapi"
	"vigil/internal/protocol/wire"
)

// unackedMsgs holds the messages that a durable consumer has delivered to us and that we have not
// acknowledged yet, and the latest acknowledged ones.
//
// The consumer's max_ack_pending limits how many messages are delivered and not acknowledged. With
// a limit of 1, a crash repeats at most one message, and the order stays the same. But each message
// takes a round trip. So if no other program reads from the consumer, the subscriber raises the
// limit to 256. It lowers the limit again when another program starts to read.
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
	early     int          // the number of messages at the end of unhandled that are not in the queue
	followers int          // the number of messages after the first one that the program has in a batch
	ownAfter  uint64       // this run has skipped no message after this sequence
	isLeaving bool         // the program must begin no further message

	memory []unackedMsg // unhandled moves through it, and then returns to its start
}

// add adds a delivery. It returns false if the message was delivered before; a handled one is then
// acked again.
func (u *unackedMsgs) add(d *jsapi.Delivery, reply string) bool {
	id := IDOf(d)
	at := len(u.unhandled)
	if id.seq <= u.maxSeq {
		if i := indexOf(u.unhandled, id); i >= 0 {
			u.unhandled[i].ackSubject = reply
			return false
		}
		if i := indexOf(u.handled, id); i >= 0 {
			u.handled[i].ackSubject = reply
		}
		if u.wasHandled(id) {
			u.toAck = append(u.toAck, reply)
			return false
		}
		for at > u.admitted() && u.unhandled[at-1].seq > id.seq { // redeliveries arrive in any order
			at--
		}
	}
	u.maxSeq = max(u.maxSeq, id.seq)
	u.makeSpace()
	u.unhandled = slices.Insert(u.unhandled, at, unackedMsg{ID: id, ackSubject: reply})
	u.early++
	return true
}

// makeSpace lets unhandled take one more message. It allocates only for a new maximum of messages.
func (u *unackedMsgs) makeSpace() {
	n := len(u.unhandled)
	if n < cap(u.unhandled) {
		return
	}
	if len(u.memory) <= 2*n { // with less free space, the messages would move too often
		u.memory = make([]unackedMsg, 3*n+1)
	}
	copy(u.memory, u.unhandled)
	clear(u.memory[n:]) // frees the copies of early messages
	u.unhandled = u.memory[:n]
}

func indexOf(messages []unackedMsg, id ID) int {
	return slices.IndexFunc(messages, func(m unackedMsg) bool { return m.ID == id })
}

// wasHandled reports whether a message was handled before. handled lists only the latest ones; a
// message older than all of them was handled, too, if it is after ownAfter.
func (u *unackedMsgs) wasHandled(id ID) bool {
	if indexOf(u.handled, id) >= 0 {
		return true
	}
	isOlder := u.isTrimmed && id.seq < u.handled[0].seq && id.stored <= u.handled[0].stored
	return isOlder && id.seq > u.ownAfter
}

// showsReset reports whether an operator has reset the consumer to repeat messages. Call it for a
// delivery whose number the consumer has used before. While the client changes servers, that may
// also be a copy, which has the same ack subject.
//
// This is a guess. A wrong one repeats messages, or ignores a reset.
// A reset while there is no connection looks like acks that the server has lost in a crash. The
// subscription then skips the messages that it has handled.
func (u *unackedMsgs) showsReset(d *jsapi.Delivery, reply string) bool {
	id := IDOf(d)
	// A reset begins the numbers again, and the server serves the programs in turn.
	if d.Times > 1 || d.ConsumerSeq > soleDeliveries || indexOf(u.unhandled, id) >= 0 {
		return false
	}
	if d.ConsumerSeq == 1 {
		return true
	}
	if i := indexOf(u.handled, id); i >= 0 {
		last, isFromThisConsumer := jsapi.ParseDelivery([]byte(u.handled[i].ackSubject))
		isOvertaken := last.Times > 1 // a redelivery may overtake the first one
		return isFromThisConsumer && u.handled[i].ackSubject != reply && !isOvertaken
	}
	// An earlier run or another program may have handled it.
	return len(u.handled) > 0 && id.seq < u.handled[len(u.handled)-1].seq
}

// reset forgets all messages, because the consumer will deliver them again. It keeps a message that
// the program has begun, with its followers, and returns its ID.
func (u *unackedMsgs) reset() (kept ID) {
	n := 0
	if len(u.unhandled) > 0 && u.unhandled[0].passes > 0 {
		n = 1 + u.followers
	}
	begun := slices.Delete(u.unhandled, n, len(u.unhandled))
	*u = unackedMsgs{unhandled: begun, followers: u.followers, maxSeq: u.maxSeq, ownAfter: u.ownAfter, isLeaving: u.isLeaving}
	if len(begun) == 0 {
		return ID{}
	}
	return begun[0].ID
}

func (u *unackedMsgs) startAt(i int, id ID) (passes int) {
	if u.admitted() <= i || u.unhandled[i].ID != id || u.isLeaving {
		return 0
	}
	u.unhandled[i].passes++
	return u.unhandled[i].passes
}

// finish marks the first message as handled, and returns its ack subject.
func (u *unackedMsgs) finish() string {
	if len(u.unhandled) == 0 || u.unhandled[0].passes == 0 {
		return "" // it was released meanwhile
	}
	m := u.unhandled[0]
	u.unhandled = u.unhandled[1:]
	u.followers = max(u.followers-1, 0)
	if len(u.handled) >= 4*jsapi.MaxPrefetch { // keep the newer half
		u.handled = append(u.handled[:0], u.handled[len(u.handled)-2*jsapi.MaxPrefetch:]...)
		u.isTrimmed = true
	}
	u.handled = append(u.handled, m)
	return m.ackSubject
}

// release releases all messages except the first keep ones, which must not be early.
func (u *unackedMsgs) release(keep int) {
	if len(u.unhandled) <= keep {
		return
	}
	for _, m := range u.unhandled[keep:] {
		m.content = nil
		u.toNak = append(u.toNak, m)
	}
	clear(u.unhandled[keep:])
	u.unhandled = u.unhandled[:keep]
	u.early = 0
}

// nak releases a message that was not added.
func (u *unackedMsgs) nak(d *jsapi.Delivery, reply string) {
	u.toNak = append(u.toNak, unackedMsg{ID: IDOf(d), ackSubject: reply})
}

// dropNaksFrom forgets the released messages from this sequence on.
func (u *unackedMsgs) dropNaksFrom(seq uint64) {
	u.toNak = slices.DeleteFunc(u.toNak, func(m unackedMsg) bool { return m.seq >= seq })
}

// returnedAfter returns the first and the last sequence after seq among the released messages.
// Without any, these are MaxUint64 and 0.
func (u *unackedMsgs) returnedAfter(seq uint64) (first, last uint64) {
	first = math.MaxUint64
	for _, m := range u.toNak {
		if m.seq > seq {
			first = min(first, m.seq)
			last = max(last, m.seq)
		}
	}
	return first, last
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

// clearForgotten removes the ack subjects of deliveries that the consumer has forgotten in a crash.
// If the stream has lost its end, too, they would ack the new messages with those sequences.
func clearForgotten(messages []unackedMsg, consumer *jsapi.Consumer) {
	for i, m := range messages {
		if m.seq > consumer.Delivered.Stream {
			messages[i].ackSubject = ""
		}
	}
}

// trimmedTo returns the sequence up to which all messages were handled, although handled no
// longer lists them. It is 0 if that is unknown.
func (u *unackedMsgs) trimmedTo() uint64 {
	if !u.isTrimmed || u.handled[0].ackSubject == "" {
		return 0
	}
	return u.handled[0].seq - 1
}

// unackedMsg is a message in a stream.
type unackedMsg struct {
	ID
	ackSubject string   // empty if the consumer does not exist any more, or has forgotten the delivery
	passes     int      // how often the program has taken it
	removal    removal  // only with Durable
	content    *wire.Op // the copy of an early message of Durable, or nil
}

// openAckSubjects returns the ack subjects of those messages for whose acks the consumer may wait.
// It omits deliveries that the server has forgotten in a crash. An ack for one of those can make
// nats-server 2.10 skip the messages before it.
func openAckSubjects(messages []unackedMsg, consumer *jsapi.Consumer) []string {
	return ackSubjects(slices.DeleteFunc(slices.Clone(messages), func(m unackedMsg) bool {
		return m.seq <= consumer.AckFloor.Stream || m.seq > consumer.Delivered.Stream
	}))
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
