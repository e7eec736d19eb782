package subscriber

import (
	"fmt"
	"time"

	"vigil/internal/base/jitter"
	"vigil/internal/base/wait"
	"vigil/internal/protocol/wire"
)

// admitLocked passes messages to the queue, as far as the order allows. Only the connection's
// reader may call it.
func (r *replay) admitLocked(a arrival, now time.Time) {
	for {
		op := r.cursor.admitNext(a, r.prefetch.isForeign)
		if op == nil {
			return
		}
		r.cursor.applyEarlyEnds(now)
		r.sub.collect(op, false)
		r.blocked = nil
	}
}

// offerLocked queues a delivery that the cursor has recorded, or keeps it as an early message.
func (r *replay) offerLocked(a arrival) {
	r.admitLocked(a, r.readAt)
	if r.cursor.unacked.early > 0 {
		_, queued, _ := r.sub.queue.size()
		r.cursor.keepEarly(a, r.sub.opts.maxBytes-queued)
		wait.Signal(r.wake)
	}
}

// requestProof requests the state of the consumer while the reader is blocked.
func (l *readLoop) requestProof() {
	r := l.replay
	now := time.Now()
	r.mu.Lock()
	isBlocked := r.cursor.unacked.isBlocked() && !r.sub.queue.closed()
	r.proof.check(isBlocked, max(r.cursor.lastAdmitted.seq, r.cursor.order.othersTo), now)
	if !isBlocked {
		r.mu.Unlock()
		return
	}
	isDue, next := r.proof.takeRequest(now)
	generation := r.health.generation
	r.mu.Unlock()
	if isDue {
		r.api.RequestState(r.opts.durable, generation)
	}
	l.proofTimer.Reset(next)
}

// handleProof applies op if it is an answer to requestProof. After an error, that asks again.
func (r *replay) handleProof(op *wire.Op) {
	r.mu.Lock()
	defer r.mu.Unlock()
	consumer, requestedAt := r.api.ParseState(op, r.health.generation)
	if consumer == nil || r.health.hasEnded {
		return
	}
	r.proof.isAnswered = true
	r.cursor.handleProof(consumer, requestedAt)
	r.admitLocked(arrival{}, time.Now())
	if r.proof.hasLasted(recountAfter, requestedAt) {
		r.cursor.recount(consumer)
	}
	wait.Signal(r.wake)
}

// reportBlocked reports a long wait for a proof, once. If another program reads, each may have
// messages that the other one waits for.
func (r *replay) reportBlocked() (mustStepAside bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if !r.proof.hasLasted(proofOverdueAfter, time.Now()) {
		r.blocked = nil
		return false
	}
	if !r.cursor.unacked.isBlocked() {
		return false
	}
	isShared := r.cursor.order.isShared
	if r.blocked == nil || isShared {
		err := blockedError(r.opts.durable, r.cursor.unacked.unhandled[0].seq, isShared)
		r.blocked = &replayError{r.sub.subject, err}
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
	r.cursor.dropNaks()
}
