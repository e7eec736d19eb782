package subscriber

//vigil:pure

import (
	"strconv"
	"strings"
	"time"

	"vigil/internal/jsapi"
)

// maxRedeliveryPause is the ack_wait of the consumers that we create. A longer one must not stop
// all programs while we wait for messages that another one has received.
const maxRedeliveryPause = 5 * time.Second

type redeliveryState uint8

const (
	noRedelivery       redeliveryState = iota // there is no wait, or it has ended
	redeliveryAwaited                         // the queue may hold its messages
	redeliveryComplete                        // the same, but the next check ends the wait
)

// redelivery decides how long the queue waits for the unacked messages that a durable consumer
// delivers again. Their order may change if no pull request was open when they became available. So
// the queue holds them until all have arrived, and sorts them.
//
// Some may never arrive: they have gone to other programs, or the stream has dropped them. So the
// wait also ends with a message that is delivered for the first time, and after a stall. Until the
// first one arrives, the queue holds nothing, and a pull request is open.
type redelivery struct {
	state   redeliveryState
	arrived int // how many messages the queue held at the last check
	// dueAt is when all messages of a crashed program have passed their ack_wait. Each has its own
	// deadline, so a pause before dueAt is no stall. It is zero if we send naks for the messages.
	dueAt time.Time
	// firstNew is the sequence after those that were delivered. An earlier message can count as a
	// first delivery, if it had found no subscriber.
	firstNew uint64
}

// begin starts the wait for the unacked messages of a consumer.
func (w *redelivery) begin(consumer *jsapi.Consumer, sendsNaks bool, now time.Time) {
	*w = redelivery{state: redeliveryAwaited, firstNew: consumer.Delivered.Stream + 1}
	if !sendsNaks {
		w.dueAt = now.Add(min(consumer.Config.AckWait, maxRedeliveryPause))
	}
}

// redeliveryStep is the result of a check.
type redeliveryStep uint8

const (
	stopStallTimeout redeliveryStep = iota // messages arrive, or there is nothing to release
	runStallTimeout                        // none has arrived since the last check
	releaseQueue                           // the wait has ended
)

// handleDelivery records a delivery, and reports whether a check can end the wait now.
func (w *redelivery) handleDelivery(d *jsapi.Delivery) bool {
	if w.state == noRedelivery || d.Times != 1 || d.StreamSeq < w.firstNew {
		return false
	}
	w.state = redeliveryComplete // the broker delivers all older messages before a new one
	return true
}

// handleTimeout is called when the timeout of a stall is over, before a check.
func (w *redelivery) handleTimeout(arrived int) {
	if w.hasStalled(arrived) {
		w.state = redeliveryComplete
	}
}

// check records how many messages have arrived, and returns the next step.
func (w *redelivery) check(arrived int, now time.Time) redeliveryStep {
	hasStalled := w.hasStalled(arrived)
	w.arrived = arrived
	switch {
	case w.state == redeliveryComplete:
		w.state = noRedelivery
		return releaseQueue
	case hasStalled && !now.Before(w.dueAt):
		return runStallTimeout
	}
	return stopStallTimeout
}

func (w *redelivery) hasStalled(arrived int) bool {
	return w.state == redeliveryAwaited && arrived > 0 && arrived == w.arrived
}

const (
	// reclaimWait is the time in which other programs can reconnect and send their pull requests.
	reclaimWait = 500 * time.Millisecond
	// soleDeliveries is the number of consecutive deliveries which show that other programs have
	// left. The broker serves their requests in turn.
	soleDeliveries = 16
	// maxReclaimed limits the naks. Sequences of other subjects get one, too, which has no effect.
	maxReclaimed = 16 * maxPrefetch
)

// reclaim decides which deliveries of a durable consumer were lost with a connection. The broker
// would repeat them only after ack_wait, and deliver nothing else until then. A nak ends that wait.
//
// The broker does not report which program has a message. So there is no nak after any sign of
// another program, which may be handling it.
type reclaim struct {
	ackSubject string // of the latest delivery; the model for the subjects of the naks
	sharedFor  int    // the consumer counts as shared for this number of deliveries
	last       uint64 // the sequence of the last delivery that may be lost, or 0
}

// countDelivery records a delivery. followsOthers is true if another program got the previous one.
func (r *reclaim) countDelivery(ackSubject string, followsOthers bool) {
	r.ackSubject = ackSubject
	r.sharedFor = max(r.sharedFor-1, 0)
	if followsOthers {
		r.sharedFor = soleDeliveries
	}
}

// countOthers records deliveries to other programs that a heartbeat has shown.
func (r *reclaim) countOthers(n uint64) {
	if n > 0 {
		r.sharedFor = soleDeliveries
	}
}

// consumerStarted records the state before our first request. othersAcked is true if a delivery
// that we never received has an ack.
func (r *reclaim) consumerStarted(consumer *jsapi.Consumer, lacksDelivered, othersAcked bool) {
	if consumer.Requests > 0 || othersAcked {
		r.sharedFor = soleDeliveries
	}
	r.last = 0
	if lacksDelivered {
		r.last = consumer.Delivered.Stream
	}
}

// isDue reports whether deliveries seem lost. Before our first delivery, nothing is known about
// other programs.
func (r *reclaim) isDue() bool {
	return r.last > 0 && r.sharedFor == 0 && r.ackSubject != ""
}

// naks returns the ack subjects of the lost deliveries, in order. The state of the consumer must be
// from after reclaimWait.
func (r *reclaim) naks(consumer *jsapi.Consumer, lastSeq uint64) (subjects []string) {
	isStuck := consumer.Delivered.Stream == r.last && consumer.Unacked > 0
	if !r.isDue() || !isStuck || consumer.Requests > 1 {
		return nil
	}
	first := max(lastSeq, consumer.AckFloor.Stream) + 1
	if consumer.Unacked == 1 {
		first = max(first, r.last)
	}
	if first+maxReclaimed <= r.last {
		return nil
	}
	for seq := first; seq <= r.last; seq++ {
		subjects = append(subjects, withSequences(r.ackSubject, seq, consumer.Delivered.Consumer))
	}
	return subjects
}

// oldAcks returns the ack subjects for messages up to handledTo that the consumer waits for. A
// server that crashes under a fast reader goes back by more messages than unackedMsgs lists. They
// would return after ack_wait, perhaps to the next run.
func (r *reclaim) oldAcks(consumer *jsapi.Consumer, handledTo uint64) (subjects []string) {
	first := consumer.FinishedTo() + 1
	last := min(consumer.Delivered.Stream, handledTo)
	if r.sharedFor > 0 || first+maxReclaimed <= last {
		return nil
	}
	for seq := first; seq <= last; seq++ {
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
