package publisher_test

import (
	"context"
	"errors"
	"sync"
	"testing"
	"time"

	"vigil/internal/testenv"
	"vigil/publisher"
)

// failCalls makes n concurrent calls, and waits until all have timed out.
func failCalls(t *testing.T, n int, call func(context.Context) error) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Second)
	defer cancel()
	var calls sync.WaitGroup
	for range n {
		calls.Go(func() {
			if call(ctx) == nil {
				t.Error("a call has succeeded in an outage")
			}
		})
	}
	calls.Wait()
}

func failRequests(t *testing.T, j *job, n, size int) {
	failCalls(t, n, func(ctx context.Context) error {
		_, err := j.Request(ctx, "price.of", make([]byte, size))
		return err
	})
}

func publishBatch(t *testing.T, j *job) {
	for range 200 {
		testenv.Must(t, j.Publish(t.Context(), "orders", make([]byte, 100)))
	}
}

// The calls begin after the loss is detected, so their messages stay in the queue.
func TestCloseAfterFailedCallsInAnOutage(t *testing.T) {
	for name, tc := range map[string]struct {
		calls        func(*testing.T, *job)
		waitsAMinute bool
	}{
		"many small requests": {func(t *testing.T, j *job) { failRequests(t, j, 300, 100) }, false},
		"a large request":     {func(t *testing.T, j *job) { failRequests(t, j, 1, 20_000) }, false},
		"a large Store": {func(t *testing.T, j *job) {
			failCalls(t, 1, func(ctx context.Context) error {
				_, err := j.Store(ctx, "orders", make([]byte, 20_000))
				return err
			})
		}, false},
		"a large PublishSync, which is still sent": {func(t *testing.T, j *job) {
			failCalls(t, 1, func(ctx context.Context) error { return j.PublishSync(ctx, "orders", make([]byte, 20_000)) })
		}, true},
		"a batch after requests": {func(t *testing.T, j *job) {
			failRequests(t, j, 300, 100)
			publishBatch(t, j)
		}, true},
	} {
		t.Run(name, func(t *testing.T) {
			runJob(t, publisher.Config{}, func(t *testing.T, j *job) {
				j.broker.Crash(t)
				j.events.Nth(t, publisher.EventLost, 1)
				tc.calls(t, j)
				began := time.Now()
				err := j.Close()
				took := time.Since(began)
				if tc.waitsAMinute && took < time.Minute || !tc.waitsAMinute && took > 2*time.Second {
					t.Errorf("after %v, Close has returned %v", took, err)
				}
			})
		})
	}
}

func TestCloseDeliversABatchBetweenFailedRequests(t *testing.T) {
	runJob(t, publisher.Config{}, func(t *testing.T, j *job) {
		j.broker.Freeze(t)
		j.events.Nth(t, publisher.EventLost, 1)
		failRequests(t, j, 300, 100)
		publishBatch(t, j)
		failRequests(t, j, 300, 100)
		time.AfterFunc(20*time.Second, func() { j.broker.Thaw(t) })
		testenv.Must(t, j.Close())
	})
}

// Close need not wait for the confirmation of so small a message, but it must send it.
func TestCloseSendsOneMessageAfterFailedRequests(t *testing.T) {
	runJob(t, publisher.Config{}, func(t *testing.T, j *job) {
		j.broker.Freeze(t)
		j.events.Nth(t, publisher.EventLost, 1)
		failRequests(t, j, 300, 100)
		testenv.Must(t, j.Publish(t.Context(), "orders", nil))
		time.AfterFunc(20*time.Second, func() { j.broker.Thaw(t) })
		err := j.Close()
		if unsent, isUnsent := errors.AsType[*publisher.UnsentError](err); isUnsent && unsent.Queued.Messages > 0 {
			t.Error(err)
		}
	})
}
