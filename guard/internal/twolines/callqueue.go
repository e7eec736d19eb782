package twolines

import (
	"slices"
	"sync"
)

// callQueue calls functions in order, in a goroutine that exists only while it has work.
type callQueue struct {
	mu    sync.Mutex
	calls []func() // the first one is running; guarded by mu
}

func (q *callQueue) add(f func()) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.calls = append(q.calls, f)
	if len(q.calls) == 1 {
		// Owned by the queue. Ends when no call is left.
		go q.run(f)
	}
}

func (q *callQueue) run(f func()) {
	for f != nil {
		f()
		f = q.advance()
	}
}

// advance removes the call that has returned. It returns the next one, or nil.
func (q *callQueue) advance() func() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.calls = slices.Delete(q.calls, 0, 1)
	if len(q.calls) == 0 {
		return nil
	}
	return q.calls[0]
}
