package subscriber

import "vigil/internal/jsapi"

// The payloads of JetStream's acknowledgements.
var (
	ackDone       = []byte("+ACK")
	ackInProgress = []byte("+WPI")
	ackNak        = []byte("-NAK")
)

// startMessage is called when the program's loop takes a message of a durable consumer. If it
// returns false, skip the message: it was released, or was delivered twice.
func (r *replay) startMessage(d *jsapi.Delivery) bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.cursor.unacked.start(d)
}

// finishMessage acks the current message of a durable consumer. It is called when the program's
// loop asks for the next one.
func (r *replay) finishMessage() {
	r.mu.Lock()
	reply := r.cursor.unacked.finish()
	// Redeliveries arrive together, even with a max_ack_pending of 1.
	isPrefetching := r.prefetch.wasRaised || len(r.cursor.unacked.unhandled) > 0
	r.mu.Unlock()
	if reply == "" {
		return
	}
	if err := r.api.PublishAll(ackDone, reply); err != nil {
		r.mu.Lock()
		r.cursor.unacked.toAck = append(r.cursor.unacked.toAck, reply)
		r.mu.Unlock()
		signal(r.wake)
	}
	if isPrefetching {
		// The loop may handle the next message at once. If the program is killed then, this message
		// must not be delivered again. So its ack must be in the kernel first.
		r.client.AwaitWritten(r.ctx)
	}
}

// resendAcks sends acks again for handled messages that the broker has delivered again.
func (r *replay) resendAcks() {
	r.mu.Lock()
	toAck := r.cursor.unacked.toAck
	r.cursor.unacked.toAck = nil
	r.mu.Unlock()
	// Without its ack, a message is delivered again, and acked then.
	_ = r.api.PublishAll(ackDone, toAck...)
}

// sendNaks sends naks for the messages that we released, so that they are delivered again. Call it
// after requestMore: without an open pull request, the broker may deliver them in a different
// order.
func (r *replay) sendNaks() {
	r.mu.Lock()
	released := r.cursor.unacked.takeNaks()
	r.mu.Unlock()
	// Without its nak, a message is delivered again after ack_wait.
	_ = r.api.PublishAll(ackNak, released...)
}

// sendInProgress sends an in-progress message for each unacked message. So the broker does not
// deliver it to another program after ack_wait.
func (r *replay) sendInProgress() {
	r.mu.Lock()
	replies := ackSubjects(r.cursor.unacked.unhandled)
	r.mu.Unlock()
	_ = r.api.PublishAll(ackInProgress, replies...) // repeated at the next tick
}
