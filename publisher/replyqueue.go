package publisher

import (
	"slices"
	"sync"
)

// answer is the result of a request: a reply or an error.
type answer struct {
	msg  *Msg
	err  error
	size int // approximate memory in bytes
}

// answerOverhead is the memory of an answer in addition to the received bytes.
const answerOverhead = 256

// Limits for the replies that are queued for one loop.
const (
	maxReplies    = 65536
	maxReplyBytes = 64 << 20
)

// replyQueue holds the replies that the loop has not taken yet.
type replyQueue struct {
	ready chan struct{} // holds a token when there is a new reply, or overflowed is set

	mu sync.Mutex

	// Guarded by mu.
	queued     []answer
	bytes      int
	overflowed bool // a reply did not fit into the queue; since then, all replies are dropped
}

func newReplyQueue() *replyQueue { return &replyQueue{ready: make(chan struct{}, 1)} }

// add queues a reply, and reports whether there was space for it.
func (q *replyQueue) add(a answer) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	isTooLarge := len(q.queued) > 0 && q.bytes+a.size > maxReplyBytes // one reply always fits
	if len(q.queued) == maxReplies || isTooLarge {
		q.overflowed = true
	}
	if !q.overflowed {
		q.queued, q.bytes = append(q.queued, a), q.bytes+a.size
	}
	signal(q.ready)
	return !q.overflowed
}

// take removes and returns the oldest reply. If the queue is empty, overflowed reports whether later replies were lost.
func (q *replyQueue) take() (a answer, ok, overflowed bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	if len(q.queued) == 0 {
		return answer{}, false, q.overflowed
	}
	a = q.queued[0]
	q.queued[0] = answer{}
	if q.queued = q.queued[1:]; len(q.queued) == 0 {
		q.queued = nil // frees the memory of a long queue
	}
	q.bytes -= a.size
	return a, true, false
}

// hasAny reports whether match returns true for a queued reply.
func (q *replyQueue) hasAny(match func(answer) bool) bool {
	q.mu.Lock()
	defer q.mu.Unlock()
	return slices.ContainsFunc(q.queued, match)
}

// signal puts a token into ch, which has a buffer of one. If there is a token already, it does nothing.
func signal(ch chan<- struct{}) {
	select {
	case ch <- struct{}{}:
	default:
	}
}
