package position

import (
	"strconv"
	"strings"
	"time"

	"vigil/internal/protocol/jsapi"
)

const (
	// ReclaimWait is the time in which other programs can reconnect and send their pull requests.
	ReclaimWait = 500 * time.Millisecond
	// maxReclaimed limits the naks. Sequences of other subjects get one, too, which has no effect.
	maxReclaimed = 16 * jsapi.MaxPrefetch
)

// reclaim decides which deliveries of a durable consumer were lost with a connection. The broker
// would repeat them only after ack_wait, and deliver nothing else until then. A nak ends that wait.
//
// The broker does not report which program has a message. So there is no nak after any sign of
// another program, which may be handling it. A program without an open request just after a restart
// of the server gives no sign, and then two may get the same message.
type reclaim struct {
	ackSubject string // of the latest delivery; the model for the subjects of the naks
	last       uint64 // the sequence of the last delivery that may be lost, or 0
}

// MayReclaim reports whether deliveries seem lost. Before our first delivery, nothing is known about other programs.
func (c *Cursor) MayReclaim() bool {
	return c.reclaim.last > 0 && c.reclaim.ackSubject != "" && !c.sharing.mayHoldMessages() && !c.isForeign
}

// Reclaim returns the ack subjects of the lost deliveries, in order. The state of the consumer must be from after ReclaimWait.
func (c *Cursor) Reclaim(consumer *jsapi.Consumer) []string {
	r := &c.reclaim
	isStuck := consumer.Delivered.Stream == r.last && consumer.Unacked > 0
	if !c.MayReclaim() || !isStuck || othersRequestToo(consumer) {
		return nil
	}
	first := max(c.lastSeq, consumer.AckFloor.Stream) + 1
	if consumer.Unacked == 1 {
		first = max(first, r.last)
	}
	return r.subjects(first, r.last, consumer)
}

// oldAcks returns the ack subjects for handled messages that the consumer waits for. A server that crashes under a fast
// reader goes back by more messages than unackedMsgs lists. They would return after ack_wait, perhaps to the next run.
func (c *Cursor) oldAcks(consumer *jsapi.Consumer) []string {
	if c.sharing.mayHoldMessages() {
		return nil
	}
	return c.reclaim.subjects(max(consumer.FinishedTo(), c.unacked.ownAfter)+1, min(consumer.Delivered.Stream, c.unacked.trimmedTo()), consumer)
}

// subjects returns the ack subjects for a range of sequences, or none if there are too many.
func (r *reclaim) subjects(first, last uint64, consumer *jsapi.Consumer) (subjects []string) {
	for seq := first; seq <= last && last < first+maxReclaimed; seq++ {
		subjects = append(subjects, withSequences(r.ackSubject, seq, consumer.Delivered.Consumer))
	}
	return subjects
}

// withSequences replaces both sequences in an ack subject that jsapi.ParseDelivery accepts.
func withSequences(ackSubject string, streamSeq, consumerSeq uint64) string {
	tokens := strings.Split(ackSubject, ".")
	at := 5              // after $JS.ACK.<stream>.<consumer>.<deliveries>
	if len(tokens) > 9 { // the longer form has a domain and an account before the stream
		at += 2
	}
	tokens[at] = strconv.FormatUint(streamSeq, 10)
	tokens[at+1] = strconv.FormatUint(consumerSeq, 10)
	return strings.Join(tokens, ".")
}
