package guard

import (
	"sync"

	"github.com/nats-io/nats.go"
)

// maxIdleBatch is the largest batch whose memory the queue reuses. A burst must not keep its memory.
const maxIdleBatch = 4096

// messageQueue has the merged messages that wait for the program. It counts them in the subscription on the program's
// connection, whichever line has brought them. So Drain, Pending and Dropped of nats.go include them.
type messageQueue struct {
	// Fixed after construction.
	own *input
	ch  chan *nats.Msg // the program's channel, which gets the messages in place of waiting; nil for a handler

	changed sync.Cond

	// Guarded by own.mu.
	waiting               []delivery
	bytes                 int // of the own.queued messages that are not handled yet
	maxMessages, maxBytes int // negative for no limit
	numHandled            int64
	isFinished            bool // take has returned its last batch
}

func newMessageQueue(own *input, ch chan *nats.Msg) *messageQueue {
	q := &messageQueue{own: own, ch: ch, maxMessages: nats.DefaultSubPendingMsgsLimit, maxBytes: nats.DefaultSubPendingBytesLimit}
	if ch != nil {
		q.maxMessages, q.maxBytes = cap(ch), -1
	}
	q.changed.L = own.mu
	return q
}

func (q *messageQueue) setLimits(messages, bytes int) {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	q.maxMessages, q.maxBytes = messages, bytes
}

func (q *messageQueue) limits() (messages, bytes int) {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	return q.maxMessages, q.maxBytes
}

// pendingSize returns the size of the payload and the headers.
func pendingSize(msg *nats.Msg) int { return msg.Size() - len(msg.Subject) - len(msg.Reply) }

// add adds a message without waiting, or counts it as dropped. After the end of the subscription, it does nothing. The
// caller holds own.mu.
func (q *messageQueue) add(d delivery) (isDropped bool) {
	size := pendingSize(d.msg)
	switch {
	case *q.own.isClosed:
		return false
	case q.ch != nil:
		select {
		case q.ch <- d.bind(q.own.sub):
			return false
		default:
		}
	case (q.maxMessages < 0 || q.own.queued < q.maxMessages) && (q.maxBytes < 0 || q.bytes+size <= q.maxBytes):
		q.count(1, size)
		q.push(d)
		return false
	}
	q.own.droppedAtQueue++
	*q.own.dropped++
	return true
}

// push appends to the queue. The caller holds own.mu.
func (q *messageQueue) push(d delivery) {
	q.waiting = append(q.waiting, d)
	q.changed.Signal()
}

// count changes the counts of pending messages. The caller holds own.mu.
func (q *messageQueue) count(messages, bytes int) {
	q.own.queued += messages
	q.bytes += bytes
	q.own.addPending(messages, bytes)
}

// take waits for messages or barriers, and returns all. It reuses the memory of the previous batch. After the end of the
// subscription, it returns the last batch, of which only the barriers count.
func (q *messageQueue) take(previous []delivery) (batch []delivery, isLast bool) {
	if cap(previous) > maxIdleBatch {
		previous = nil
	}
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	for len(q.waiting) == 0 && !*q.own.isClosed {
		q.changed.Wait()
	}
	batch, q.waiting = q.waiting, previous[:0]
	q.isFinished = *q.own.isClosed
	return batch, q.isFinished
}

// handled is called for each message, with its pendingSize. It reports whether the subscription has ended.
func (q *messageQueue) handled(size int) (hasEnded bool) {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	q.count(-1, -size)
	q.numHandled++
	return *q.own.isClosed
}

func (q *messageQueue) handledCount() int64 {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	return q.numHandled
}
