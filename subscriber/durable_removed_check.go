package subscriber

import (
	"context"
	"time"

	"vigil/internal/base/wait"
	"vigil/subscriber/internal/jsclient"
)

// findRemoved requests the states that show whether the server still has the messages that Durable
// retries. Without an answer, the attempts continue.
func (c *streamChecks) findRemoved(ctx context.Context, caller jsclient.Caller) {
	r := c.replay
	unacked := &r.cursor.unacked
	r.mu.Lock()
	isDue := c.removal.take(unacked, time.Now())
	r.mu.Unlock()
	if !isDue {
		return
	}
	caller.IsOptional, caller.IsQuiet = true, true
	consumer, err := r.source.DurableInfo(ctx, caller, r.StreamName())
	if err != nil {
		return
	}
	stream, err := r.source.StreamInfo(ctx, caller, r.StreamName())
	if err != nil {
		return
	}
	r.mu.Lock()
	needsHoles := unacked.needsHoles(&stream.State)
	r.mu.Unlock()
	if needsHoles && r.api.MayList(holeListSize(&stream.State)) {
		if listed, err := r.source.StreamHoles(ctx, caller, r.StreamName()); err == nil {
			stream = listed
		}
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	unacked.markRemoved(consumer, stream)
	if reason := c.removal.takeReport(unacked, r.stream); reason != nil {
		r.emit(EventStalled, r.newObstacle(reason))
	}
}

// dropRemoved ends the current message without another attempt, if an operator has removed it. An
// EventCaughtUp reports that. DropRepeats does not record its ID, so a corrected message may use it.
func (r *replay) dropRemoved(from *receiver) (isDropped bool) {
	r.mu.Lock()
	unhandled := r.cursor.unacked.unhandled
	isDropped = len(unhandled) > 0 && unhandled[0].removal == removedOnPurpose
	if isDropped {
		r.cursor.ledger.loss.dropped++
	}
	r.mu.Unlock()
	if isDropped {
		from.endRetries()
		r.ack(from)
		wait.Signal(r.wake)
	}
	return isDropped
}
