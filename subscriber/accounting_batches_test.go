package subscriber_test

import (
	"context"
	"math/rand/v2"
	"time"

	"vigil/subscriber"
)

// This file has the reader that uses Batches. With Durable, each batch is a transaction: after a
// rollback, its messages do not count as handled. So rule 1 fails unless all of them come again.

type outcome string

const (
	commits     outcome = "commit"
	retries     outcome = "Retry"
	breaks      outcome = "break"
	outlivesRun outcome = "the end of the run"
)

// batchLoop is the program's loop over Batches.
type batchLoop struct {
	w          *world
	run        *liveRun
	random     *rand.Rand
	rolledBack *subscriber.Msg // the first message of the previous batch; nil after a commit
}

func (l *batchLoop) read(s *subscriber.Subscription) {
	for l.readUntilBreak(s) {
	}
}

func (l *batchLoop) readUntilBreak(s *subscriber.Subscription) (hasBroken bool) {
	for batch, err := range s.Batches(context.Background(), l.w.batchLimit) {
		if err != nil { // OnEvent gets it, too
			continue
		}
		l.check(batch)
		l.w.handle(l.run, batch...)
		switch l.finish(batch) {
		case retries:
			delay := oneOf(l.random, 0, 0, 0, 100*time.Millisecond, 100*time.Millisecond, time.Second, 6*time.Second)
			if err := oneOf(l.random, batch...).Retry(delay); (err == nil) != l.w.isDurable {
				l.w.t.Errorf("Retry returns %v", err)
			}
		case breaks:
			return true
		}
	}
	return false
}

// check applies rule 5. It also covers the batches that are rolled back, which the other rules omit.
func (l *batchLoop) check(batch []*subscriber.Msg) {
	w := l.w
	w.mu.Lock()
	defer w.mu.Unlock()
	if len(batch) == 0 || len(batch) > w.batchLimit {
		w.t.Errorf("rule 5: a batch has %d messages", len(batch))
	}
	if w.wentBackAt != never || l.run.isKilled {
		return
	}
	previous := l.run.lastID()
	for _, m := range batch {
		if messageID(m) <= previous {
			w.t.Errorf("rule 5: a batch has %v after %v", w.messages[messageID(m)], w.messages[previous])
		}
		previous = messageID(m)
	}
	if want, got := l.rolledBack, batch[0]; want != nil && (messageID(got) != messageID(want) || got.Deliveries <= want.Deliveries) {
		w.t.Errorf("rule 5: after a rollback of %d with Deliveries %d, the batch begins at %d with Deliveries %d",
			want.Sequence, want.Deliveries, got.Sequence, got.Deliveries)
	}
}

// finish chooses the outcome of a batch, and records a rollback.
func (l *batchLoop) finish(batch []*subscriber.Msg) outcome {
	w, r := l.w, l.run
	w.mu.Lock()
	defer w.mu.Unlock()
	result := commits
	switch {
	case r.isKilled || r.endedAt != never:
		result = outlivesRun
	case r.mustRollBack, !w.isFinishing && l.random.IntN(4) == 0:
		result = oneOf(l.random, retries, breaks)
	}
	r.mustRollBack = false
	l.rolledBack = nil
	if w.isDurable && result != commits && r.isHandling {
		w.noteLocked("    rollback of %d messages, by %s", len(batch), result)
		l.rolledBack = batch[0]
		r.handled = r.handled[:r.lastBatchAt]
		r.isCalm = false
	}
	r.isHandling = false
	return result
}

// holdBatch holds the loop in a batch of several messages. A plain hold mostly gets a batch of one,
// because Durable prefetches only after it has found a backlog.
func (s *schedule) holdBatch() {
	w := s.w
	if w.run == nil {
		return
	}
	w.setHeld(true)
	w.publish("aab", oneOf(s.random, 8, 30))
	time.Sleep(3 * time.Second)
	select {
	case w.run.gate <- struct{}{}:
	default:
	}
	time.Sleep(stepTime)
	w.locked(func() { w.run.mustRollBack = s.random.IntN(2) == 0 })
}

// deleteConsumer needs a running program: only that has the position then.
func (s *schedule) deleteConsumer() {
	w := s.w
	if w.run == nil {
		return
	}
	w.note("delete the consumer")
	w.locked(func() { w.run.isCalm = false })
	w.request("CONSUMER.DELETE.S.d", nil)
	time.Sleep(oneOf(s.random, stepTime, 3*time.Second))
}
