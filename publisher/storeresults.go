package publisher

import (
	"context"
	"time"

	"vigil/internal/client"
)

// This file gives the messages of StoreAsync their results, and passes those to the program.

// reportDelayOfFailures is how long failures are collected for one EventDropped.
const reportDelayOfFailures = 200 * time.Millisecond

// maxExamples limits the failures from which a StoreError takes its Err. Wait may return any of them first.
const maxExamples = 100

// finish gives a message its result, and removes it. The caller holds mu.
func (q *storeQueue) finish(s *PendingStore, stored Stored, err error) {
	if s.state == retrying {
		q.removeRetry(s)
	}
	q.setState(s, finished)
	if q.cursor == s {
		q.cursor = s.next
	}
	q.list.remove(s)
	q.failedConns = 0
	q.free(s.size())
	contents.Put(s.content)
	s.content, s.stored, s.err = nil, stored, err
	if s.done != nil {
		close(s.done)
	}
}

// fail ends a message with an error that names its subject. The caller holds mu.
func (q *storeQueue) fail(s *PendingStore, err error) {
	if q.failures == nil {
		q.failures = new(StoreError)
	}
	q.failures.Messages++
	q.failures.Err, s.unseen = err, q.failures
	if len(q.examples) < maxExamples {
		q.examples = append(q.examples, s)
	}
	if q.dropped.Err == nil {
		q.dropped = Event{Kind: EventDropped, At: time.Now(), Subject: s.subject, Err: err}
		time.AfterFunc(reportDelayOfFailures, q.emitDropped)
	}
	q.dropped.Dropped = q.dropped.Dropped.Plus(s.tally())
	q.p.client.CountFailed(s.tally())
	q.finish(s, Stored{}, err)
}

// failFirst ends the oldest message to a forbidden subject. The server refuses each later one, too.
func (q *storeQueue) failFirst(why *PermissionError) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s := range q.list.all() {
		if s.subject == why.Subject {
			q.fail(s, s.explain(why))
			return
		}
	}
}

// failAll ends all messages.
func (q *storeQueue) failAll(why error) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for s := range q.list.all() {
		q.fail(s, s.explain(why))
	}
}

func (q *storeQueue) emitDropped() {
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.dropped.Err != nil {
		q.p.client.EmitOpen(q.dropped)
		q.dropped = Event{}
	}
}

// Await implements client.Outbox.
func (q *storeQueue) Await(ctx context.Context) error {
	defer q.emitDropped() // the program may end now
	q.mu.Lock()
	defer q.mu.Unlock()
	last := q.list.lastNumber
	for s := q.list.last; s != nil; s = q.list.lastUpTo(last) {
		if err := q.awaitResult(ctx, s); err != nil {
			return err
		}
	}
	return nil
}

// awaitResult waits until s has its result. The caller holds mu; awaitResult unlocks it while it waits.
func (q *storeQueue) awaitResult(ctx context.Context, s *PendingStore) error {
	if s.state == finished {
		return nil
	}
	if s.done == nil {
		s.done = make(chan struct{})
	}
	done := s.done
	q.mu.Unlock()
	select {
	case <-done:
		q.mu.Lock()
		return nil
	case <-ctx.Done():
		q.mu.Lock()
		return q.explainWait(s, ctx.Err())
	}
}

// TakeFailures implements client.Outbox.
func (q *storeQueue) TakeFailures() error {
	q.mu.Lock()
	defer q.mu.Unlock()
	failures := q.failures
	if len(q.examples) > 0 {
		failures.Err = q.examples[0].err
	}
	q.failures, q.examples = nil, nil
	if failures == nil || failures.Messages == 0 {
		return nil
	}
	return failures
}

// Progress implements client.Outbox.
func (q *storeQueue) Progress() client.OutboxProgress {
	q.mu.Lock()
	defer q.mu.Unlock()
	isFutile := q.failedConns > 1 // each connection may end before the same message has arrived
	isSending := (q.inFlight > 0 || q.isBlocked) && !isFutile
	return client.OutboxProgress{Left: q.list.tally, Results: q.list.removed, IsSending: isSending}
}

// Seal implements client.Outbox.
func (q *storeQueue) Seal() Tally {
	defer q.emitDropped() // a closing client emits no events
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isSealed = true
	return q.list.tally
}
