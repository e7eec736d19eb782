package subscriber

//vigil:pure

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

// check records the state of the reader. A wait continues while a recount fetches the messages.
func (w *proofWait) check(isBlocked bool, position uint64, now time.Time) {
	hasEnded := position != w.position || now.Sub(w.blockedAt) > 4*maxProofInterval
	if hasEnded {
		w.position = position
		w.since = time.Time{}
	}
	if isBlocked {
		w.since = cmp.Or(w.since, now)
		w.blockedAt = now
	}
}

func (w *proofWait) hasLasted(d time.Duration, now time.Time) bool {
	return !w.since.IsZero() && now.Sub(w.since) >= d
}

// takeRequest reports whether a request is due, and when to call it again. The intervals grow.
func (w *proofWait) takeRequest(now time.Time) (isDue bool, next time.Duration) {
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
