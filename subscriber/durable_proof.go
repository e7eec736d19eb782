package subscriber

import (
	"fmt"
	"time"

	"vigil/internal/base/jitter"
	"vigil/internal/base/wait"
	"vigil/internal/protocol/wire"
	"vigil/subscriber/internal/position"
)

// admitLocked passes messages to the queue, as far as the order allows. Only the connection's
// reader may call it.
func (r *replay) admitLocked(id position.ID, arrived *wire.Op, now time.Time) {
	for {
		op := r.cursor.AdmitNext(id, arrived, now)
		if op == nil {
			return
		}
		r.sub.collect(op, false)
		r.blocked = nil
	}
}

// offerLocked queues a delivery that the cursor has recorded, or keeps it as an early message.
func (r *replay) offerLocked(id position.ID, op *wire.Op) {
	r.admitLocked(id, op, r.readAt)
	if _, early := r.cursor.Holding(); early > 0 {
		_, queued, _ := r.sub.queue.size()
		r.cursor.KeepEarly(id, op, r.sub.opts.maxBytes-queued)
		wait.Signal(r.wake)
	}
}

// requestProof requests the state of the consumer while the reader is blocked.
func (l *readLoop) requestProof() {
	r := l.replay
	r.mu.Lock()
	_, early := r.cursor.Holding()
	isDue, next := r.cursor.TakeProofRequest(early > 0 && r.sub.queue.closed(), time.Now())
	generation := r.health.generation
	r.mu.Unlock()
	if isDue {
		r.api.RequestState(r.opts.durable, generation)
	}
	if next > 0 {
		l.proofTimer.Reset(next)
	}
}

// handleProof applies op if it is an answer to requestProof. After an error, that asks again.
func (r *replay) handleProof(op *wire.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	consumer, requestedAt := r.api.ParseState(op, r.health.generation)
	if consumer == nil || r.health.hasEnded {
		return
	}
	r.cursor.HandleProof(consumer, requestedAt)
	r.admitLocked(position.ID{}, nil, time.Now())
	r.cursor.Recount(consumer, requestedAt)
	wait.Signal(r.wake)
}

// reportBlocked reports a long wait for a proof, once.
func (r *replay) reportBlocked() (mustStepAside bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	isOverdue, seq, isShared := r.cursor.OverdueProof(time.Now())
	if !isOverdue {
		r.blocked = nil
	}
	if !isOverdue || seq == 0 {
		return false
	}
	if r.blocked == nil || isShared {
		r.blocked = &replayError{r.sub.subject, blockedError(r.opts.durable, seq, isShared)}
		r.emitFailed(r.blocked)
	}
	return isShared
}

func blockedError(consumer string, seq uint64, isShared bool) error {
	next := "reading continues when that is acked, removed or delivered again; " +
		"look for another client of the consumer"
	if isShared {
		next = "this program pauses for some seconds, so that one program gets all unacked messages"
	}
	return fmt.Errorf("message %d waits for an earlier one that consumer %s may have delivered "+
		"elsewhere; %s", seq, consumer, next)
}

// stepAside lets our request and our early messages expire. The time is random, so that one program
// returns first.
func (r *replay) stepAside(lost <-chan struct{}) {
	r.stopReading(time.Now())
	select {
	case <-time.After(durablePullExpiry + jitter.Below(durablePullExpiry)):
	case <-lost:
	case <-r.sub.queue.finished:
	case <-r.ctx.Done():
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	r.cursor.DropNaks()
}
