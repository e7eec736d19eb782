package subscriber

import (
	"fmt"
	"strings"

	"vigil/internal/client"
	"vigil/internal/jsapi"
	"vigil/internal/wire"
)

// receive is called by the connection's reader for each message to the inbox: deliveries, status
// messages and answers of the API.
func (r *replay) receive(op *wire.Op) {
	if d, ok := jsapi.ParseDelivery(op.Reply); ok {
		r.handleDelivery(op, &d)
		return
	}
	isAnswer := r.api.HandleAnswer(op)
	if !isAnswer {
		r.handleStatus(op)
	}
}

// handleDelivery passes a delivery to the cursor, and queues the message if it is new. It wakes the
// readLoop if there is something to do.
func (r *replay) handleDelivery(op *wire.Op, d *jsapi.Delivery) {
	r.mu.Lock()
	r.health.isActive = true
	awaitedBefore := r.cursor.awaited
	phaseBefore := r.cursor.catchUp.phase
	reply := ""
	if r.opts.isDurable {
		if r.health.hasEnded {
			// Nak the message: when we read again, the broker delivers it again, in the right
			// order. Count the delivery, or consumerConfig would conclude from its number that
			// another program has received a message.
			r.cursor.unacked.nak(d, string(op.Reply))
			r.cursor.nextDelivery = max(r.cursor.nextDelivery, d.ConsumerSeq+1)
			r.mu.Unlock()
			return
		}
		reply = string(op.Reply)
	}
	kind := r.cursor.handleDelivery(d, reply)
	if kind != staleDelivery {
		r.markWorkingLocked()
		// The server counts these bytes for max_bytes.
		size := len(op.Subject) + len(op.Reply) + len(op.Content) - len("\r\n")
		r.cursor.countBytes(size)
		r.pulls.window.received += size
		r.deliveries++
	}
	low := r.lowWaterLocked()
	// Request more when the number of awaited messages falls to low or to 0, but not for each
	// delivery between.
	hasBecomeLow := awaitedBefore > low && r.cursor.awaited <= low
	needsRequest := r.cursor.awaited == 0 || hasBecomeLow
	hasCaughtUp := r.cursor.catchUp.phase != phaseBefore
	wake := needsRequest || hasCaughtUp || len(r.cursor.unacked.toAck) > 0
	if kind == outOfSync {
		r.health.end()
		wake = true
	}
	endsRedelivery := r.redelivery.handleDelivery(d)
	r.mu.Unlock()
	if kind == newDelivery {
		r.sub.collect(op, false)
	}
	if wake || endsRedelivery {
		signal(r.wake)
	}
}

// handleStatus handles a status message of the consumer.
func (r *replay) handleStatus(op *wire.Op) {
	if op.HeaderLen == 0 {
		return
	}
	s, err := jsapi.ParseStatus(op.Header())
	if err != nil {
		return
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if string(op.Subject) != r.api.PullReply(r.health.generation) {
		return // from an earlier consumer
	}
	r.health.isActive = true
	if s.Kind == jsapi.TooBig && r.cursor.received == 0 {
		r.pulls.isNextLarge = true
	}
	isUsable := r.cursor.handleStatus(&s)
	if isUsable {
		r.markWorkingLocked()
	} else {
		r.health.end()
		r.health.serverStopping = s.Kind == jsapi.Leaving
		if s.Kind != jsapi.Leaving && s.Kind != jsapi.Idle {
			hasEverWorked := r.health.proof != noneWorked
			r.health.fail(refusedPullError(r.cursor.consumer, &s, hasEverWorked))
		}
	}
	if r.health.hasEnded || s.Kind != jsapi.Idle || r.cursor.catchUp.mustReport {
		signal(r.wake)
	}
}

// markWorkingLocked records that the consumer delivers or accepts requests. If the program's loop
// over the messages has not returned an earlier error yet, that error is removed.
func (r *replay) markWorkingLocked() {
	isFirst := r.health.markWorking()
	if isFirst {
		r.sub.queue.setLoopErr(nil)
	}
}

// handleRefused is called by the connection's reader when the broker has refused a message or a
// subscription.
func (r *replay) handleRefused(e *PermissionError, connNumber int64) {
	switch {
	case e.Subscription && e.Subject == r.api.InboxSubject():
		const advice = "set Config.InboxPrefix to a prefix that the user may subscribe to"
		err := fmt.Errorf("%w; %s", e, advice)
		r.api.FailInbox(err, connNumber)
	case !e.Subscription && strings.HasPrefix(e.Subject, "$JS."):
		err := error(e)
		if !client.IsLimit(e) {
			err = fmt.Errorf("%w; allow this subject for the account", e)
		}
		r.mu.Lock()
		isPull := e.Subject == r.api.PullSubject(r.stream, r.cursor.consumer)
		isForConsumer := isPull || r.cursor.unacked.isAckSubject(e.Subject)
		if isForConsumer {
			r.health.fail(err)
		}
		r.mu.Unlock()
		r.api.FailRequest(e.Subject, err)
		if isForConsumer {
			signal(r.wake)
		}
	}
}

// handleLimit is called when the broker refuses the subscription to the inbox because of a limit.
func (r *replay) handleLimit(e *PermissionError, connNumber int64) {
	err := fmt.Errorf("cannot subscribe to the inbox for the messages of the stream: %w", e)
	r.api.FailInbox(err, connNumber)
}
