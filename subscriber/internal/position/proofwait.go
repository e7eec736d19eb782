package position

import (
	"cmp"
	"time"
)

const (
	// maxProofInterval limits the time between two requests for a proof.
	maxProofInterval = 500 * time.Millisecond
	// recountAfter is the time for a cluster to store the last acks. The floor may then spare a count.
	recountAfter = 50 * time.Millisecond
	// proofOverdueAfter is longer than ack_wait, after which the server repeats a lost delivery.
	proofOverdueAfter = 7 * time.Second
)

// proofWait has the times of a blocked reader.
type proofWait struct {
	position    uint64    // the last message that was admitted, or finished elsewhere
	since       time.Time // when the wait at that position began; zero without a wait
	blockedAt   time.Time // of the last check that found the reader blocked
	requestedAt time.Time // of the last request for a state
	isAnswered  bool
}

func (w *proofWait) hasLasted(d time.Duration, now time.Time) bool {
	return !w.since.IsZero() && now.Sub(w.since) >= d
}

// TakeProofRequest reports whether a request for the consumer's state is due, and when to call it again: never for 0. The
// intervals grow. A wait continues while a recount fetches the messages.
func (c *Cursor) TakeProofRequest(isEnding bool, now time.Time) (isDue bool, next time.Duration) {
	w, position := &c.proof, max(c.lastAdmitted.seq, c.order.othersTo)
	if position != w.position || now.Sub(w.blockedAt) > 4*maxProofInterval {
		w.position, w.since = position, time.Time{}
	}
	if !c.unacked.isBlocked() || isEnding {
		return false, 0
	}
	w.since, w.blockedAt = cmp.Or(w.since, now), now
	interval := maxProofInterval
	if w.isAnswered {
		interval = min(time.Millisecond+w.requestedAt.Sub(w.since)/4, interval)
	}
	if left := w.requestedAt.Add(interval).Sub(now); left > 0 {
		return false, left
	}
	w.requestedAt = now
	w.isAnswered = false
	return true, maxProofInterval
}

// OverdueProof reports whether the wait has lasted too long. blocked is the sequence of the first early message, or 0
// during a recount. If another program reads, each may have messages that the other one waits for.
func (c *Cursor) OverdueProof(now time.Time) (isOverdue bool, blocked uint64, isShared bool) {
	if c.unacked.isBlocked() {
		blocked = c.unacked.unhandled[0].seq
	}
	return c.proof.hasLasted(proofOverdueAfter, now), blocked, c.sharing.hasRequest
}
