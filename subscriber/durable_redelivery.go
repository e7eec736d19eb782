package subscriber

//vigil:pure

import (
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
