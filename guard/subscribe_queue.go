package guard

import (
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

// maxIdleBatch is the largest batch whose memory the queue reuses. A burst must not keep its memory.
const maxIdleBatch = 4096

// messageQueue has the merged messages that wait for a handler. One goroutine adds, and one takes.
type messageQueue struct {
	messages, bytes atomic.Int64 // added and not handled yet

	mu      sync.Mutex
	changed sync.Cond

	// Guarded by mu.
	waiting               []*nats.Msg
	maxMessages, maxBytes int64 // negative for no limit
	isClosed              bool
}

func newMessageQueue() *messageQueue {
	q := &messageQueue{maxMessages: nats.DefaultSubPendingMsgsLimit, maxBytes: nats.DefaultSubPendingBytesLimit}
	q.changed.L = &q.mu
	return q
}

func (q *messageQueue) setLimits(messages, bytes int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.maxMessages, q.maxBytes = int64(messages), int64(bytes)
}

// add adds a message, and reports whether the limits allow it.
func (q *messageQueue) add(msg *nats.Msg) bool {
	size := int64(len(msg.Data))
	q.mu.Lock()
	defer q.mu.Unlock()
	if q.maxMessages > 0 && q.messages.Load() >= q.maxMessages || q.maxBytes > 0 && q.bytes.Load()+size > q.maxBytes {
		return false
	}
	q.messages.Add(1)
	q.bytes.Add(size)
	q.waiting = append(q.waiting, msg)
	if len(q.waiting) == 1 {
		q.changed.Signal()
	}
	return true
}

// take waits for messages, and returns all. It reuses the memory of the previous batch. After close, the last result is
// empty.
func (q *messageQueue) take(previous []*nats.Msg) (batch []*nats.Msg) {
	if cap(previous) > maxIdleBatch {
		previous = nil
	}
	q.mu.Lock()
	defer q.mu.Unlock()
	for len(q.waiting) == 0 && !q.isClosed {
		q.changed.Wait()
	}
	batch, q.waiting = q.waiting, previous[:0]
	return batch
}

// handled is called for each message, with the size of its payload.
func (q *messageQueue) handled(size int) {
	q.messages.Add(-1)
	q.bytes.Add(-int64(size))
}

func (q *messageQueue) close() {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.isClosed = true
	q.changed.Signal()
}
