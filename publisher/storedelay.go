package publisher

import (
	"errors"
	"fmt"
	"time"

	"vigil/internal/base/moment"
	"vigil/internal/base/units"
)

// This file shows why the messages of StoreAsync wait: in events, metrics and errors.

// refusal is the answer of a stream that may accept the message later.
type refusal struct {
	stream string // may be ""
	answer error
}

func (r *refusal) Error() string {
	if r.stream == "" {
		return "the stream refuses messages: " + r.answer.Error()
	}
	return fmt.Sprintf("stream %.100s refuses messages: %v", r.stream, r.answer)
}

func (r *refusal) Unwrap() error { return r.answer }

// recordDelay records why an attempt of r has failed, and returns the error for the event.
func (q *storeQueue) recordDelay(r *retry, subject string, why error) error {
	q.mu.Lock()
	defer q.mu.Unlock()
	r.why, q.lastDelayed = why, subject
	if _, isRefusal := errors.AsType[*refusal](why); !isRefusal {
		return why
	}
	return fmt.Errorf("%w; %s waiting; let its readers catch up, or raise the limit; later messages can be stored first, "+
		"so call Store if the order matters", why, units.Count(q.list.tally.Messages, "message"))
}

// explainWait adds to the error of a context why s has no result. It does not wrap that reason, which would look like a
// result. The caller holds mu.
func (q *storeQueue) explainWait(s *PendingStore, ctxErr error) error {
	r := q.findRetry(s)
	if r == nil || r.why == nil {
		r = q.retries[q.lastDelayed] // a search would delay a program that calls Wait for thousands of messages
	}
	if r == nil || r.why == nil {
		return ctxErr
	}
	return fmt.Errorf("%w; %s waiting to be stored: %v", ctxErr, units.Count(q.list.tally.Messages, "message"), r.why)
}

// Waiting implements client.Outbox.
func (q *storeQueue) Waiting() (messages int64, stuckSince time.Time) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, r := range q.retries {
		if r.why != nil {
			stuckSince = moment.First(stuckSince, r.began)
		}
	}
	return q.list.tally.Messages, stuckSince
}
