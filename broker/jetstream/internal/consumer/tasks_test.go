package consumer

import (
	"slices"
	"testing"
	"time"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/tasks"
)

// manyUnacked is a number of unacked messages for which a task needs three steps.
const manyUnacked = 3 * store.Millisecond / unackedWork

// A mirror skips a message that is older than the last one it has copied, so a nak must not change the order.
func TestRedeliveryInOrderIgnoresANak(t *testing.T) {
	r := newRig(t, `"ack_policy":"all"`, manyUnacked)
	r.fetch(manyUnacked)
	r.env.Queue.Submit(tasks.Task{Step: tasks.Once(r.RedeliverInOrder)})
	r.env.Queue.Submit(tasks.Task{Step: tasks.Once(func() { r.answer(manyUnacked, "-NAK") })})
	r.scheduler.FinishOperations()
	if len(r.redeliveries) != manyUnacked || !slices.IsSorted(r.redeliveries) {
		t.Errorf("%d messages are queued, want %d in order", len(r.redeliveries), manyUnacked)
	}
}

func TestLongerAckWaitMovesAllDeadlines(t *testing.T) {
	r := newRig(t, `"ack_policy":"all"`, manyUnacked)
	r.fetch(manyUnacked)
	old, longer := r.Config, r.Config
	longer.AckWait = time.Hour
	r.Configure(longer)
	r.FinishUpdate(&old)
	r.scheduler.FinishOperations()
	if first := r.deadlines.First(); r.deadlines.Len() != manyUnacked || first.At != r.env.Clock.In(time.Hour) {
		t.Errorf("%d messages wait, the first one until %d; want %d for an hour", r.deadlines.Len(), first.At, manyUnacked)
	}
}

func TestTakeBackInSteps(t *testing.T) {
	r := newRig(t, `"ack_policy":"all"`, manyUnacked)
	r.fetch(manyUnacked)
	r.env.Queue.Submit(tasks.Task{Step: tasks.Once(func() { r.TakeBack(func(client uint64) bool { return client == 1 }) })})
	if n := len(r.redeliveries); n > manyUnacked/3 {
		t.Errorf("one step has queued %d messages", n)
	}
	r.scheduler.FinishOperations()
	if len(r.redeliveries) != manyUnacked || !slices.IsSorted(r.redeliveries) {
		t.Errorf("%d messages are queued, want %d in order", len(r.redeliveries), manyUnacked)
	}
}
