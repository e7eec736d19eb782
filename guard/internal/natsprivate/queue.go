package natsprivate

import (
	"sync"
	"sync/atomic"

	"github.com/nats-io/nats.go"
)

const (
	// maxIdleBatch is the largest batch whose memory the queue reuses. A burst must not keep its
	// memory.
	maxIdleBatch = 4096
	noLimit      = -1
)

// Queue has the merged messages that wait for the program. It counts them in the subscription on
// the program's connection, whichever line has brought them. So Drain, Pending and Dropped of
// nats.go include them.
type Queue struct {
	// Fixed after construction.
	own *Input
	ch  chan *nats.Msg // the program's channel; nil for a handler

	changed   sync.Cond
	lastRoute atomic.Pointer[ReplyRoute] // of the last request that had one, or nil

	// Guarded by own.mu.
	waiting               []delivery // with a channel, only barriers wait here
	bytes                 int        // of the messages that are not handled yet
	maxMessages, maxBytes int        // negative for no limit
	numHandled            int64
	isSlow                bool // the last message was dropped
	isFinished            bool // take has returned its last batch
}

// delivery is a merged message, or a barrier.
type delivery struct {
	msg     *nats.Msg
	route   *ReplyRoute // set for a request that the spare connection has got, too
	barrier *barrier    // set in place of msg
}

// NewQueue returns the queue for the input on the program's connection, which must not be started
// yet. If ch is not nil, it gets the messages. The caller must call Run in both cases.
func NewQueue(own *Input, ch chan *nats.Msg) *Queue {
	q := &Queue{
		own:         own,
		ch:          ch,
		maxMessages: nats.DefaultSubPendingMsgsLimit,
		maxBytes:    nats.DefaultSubPendingBytesLimit,
	}
	if ch != nil {
		q.maxMessages = cap(ch)
		q.maxBytes = noLimit
	}
	q.changed.L = own.mu
	own.forwardBarriers(q)
	return q
}

// SetLimits sets the limits above which messages are dropped. A negative value means no limit.
func (q *Queue) SetLimits(messages, bytes int) {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	q.maxMessages = messages
	q.maxBytes = bytes
}

func (q *Queue) limits() (messages, bytes int) {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	return q.maxMessages, q.maxBytes
}

// Handled returns the number of messages for which the handler has returned.
func (q *Queue) Handled() int64 {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	return q.numHandled
}

// Add adds messages without waiting, or counts them as dropped. It reports whether a series of
// drops has begun. After the end of the subscription, it does nothing.
func (q *Queue) Add(messages []*nats.Msg, replies Replies) (hasBecomeSlow bool) {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	if *q.own.isClosed {
		return false
	}
	for _, msg := range messages {
		d := delivery{msg: msg, route: replies.routeFor(msg, q.own.Sub)}
		if d.route != nil {
			d.route.hasRequests.Store(true)
			q.lastRoute.Store(d.route)
		}
		isAccepted := q.offerLocked(d)
		if !isAccepted {
			q.own.droppedAtQueue++
			*q.own.dropped++
			hasBecomeSlow = hasBecomeSlow || !q.isSlow
		}
		q.isSlow = !isAccepted
	}
	return hasBecomeSlow
}

func (q *Queue) offerLocked(d delivery) (isAccepted bool) {
	if q.ch != nil {
		select {
		case q.ch <- d.bind(q.own.Sub):
			return true
		default:
			return false
		}
	}
	size := pendingSize(d.msg)
	if exceeds(q.own.queued+1, q.maxMessages) || exceeds(q.bytes+size, q.maxBytes) {
		return false
	}
	q.addPendingLocked(1, size)
	q.pushLocked(d)
	return true
}

func exceeds(n, limit int) bool { return limit >= 0 && n > limit }

// pendingSize returns the size of the payload and the headers.
func pendingSize(msg *nats.Msg) int { return msg.Size() - len(msg.Subject) - len(msg.Reply) }

func (q *Queue) pushLocked(d delivery) {
	q.waiting = append(q.waiting, d)
	q.changed.Signal()
}

func (q *Queue) addPendingLocked(messages, bytes int) {
	q.own.queued += messages
	q.bytes += bytes
	q.own.addPendingLocked(messages, bytes)
}

// Run calls handler and passes barriers, until the subscription has ended and Wake was called.
func (q *Queue) Run(handler nats.MsgHandler) {
	defer q.flushReplies() // the program may exit right after a drain
	var batch []delivery
	for isLast := false; !isLast; {
		batch, isLast = q.take(batch)
		q.handleBatch(batch, handler, isLast)
	}
}

// Wake lets Run see that the subscription has ended.
func (q *Queue) Wake() { q.changed.Signal() }

// take waits for messages or barriers, and returns all. It reuses the memory of the previous batch.
func (q *Queue) take(previous []delivery) (batch []delivery, isLast bool) {
	if cap(previous) > maxIdleBatch {
		previous = nil
	}
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	for len(q.waiting) == 0 && !*q.own.isClosed {
		q.changed.Wait()
	}
	batch = q.waiting
	q.waiting = previous[:0]
	q.isFinished = *q.own.isClosed
	return batch, q.isFinished
}

// handleBatch discards the messages once the subscription has ended. It still passes the barriers,
// as nats.go does.
func (q *Queue) handleBatch(batch []delivery, handler nats.MsgHandler, hasEnded bool) {
	sub := q.own.Sub
	for i, d := range batch {
		batch[i] = delivery{}
		switch {
		case d.barrier != nil:
			q.flushReplies() // the barrier's function may end the program
			d.barrier.pass()
			hasEnded = !sub.IsValid()
		case !hasEnded:
			size := pendingSize(d.msg) // the handler may change the message
			handler(d.bind(sub))
			isMessageNext := i+1 < len(batch) && batch[i+1].msg != nil
			if !isMessageNext && q.LastRoute() != nil && sub.IsDraining() {
				q.flushReplies() // nc.Drain waits only while a message is pending
			}
			hasEnded = q.markHandled(size)
		}
	}
}

func (q *Queue) markHandled(size int) (hasEnded bool) {
	q.own.mu.Lock()
	defer q.own.mu.Unlock()
	q.addPendingLocked(-1, -size)
	q.numHandled++
	return *q.own.isClosed
}

// LastRoute returns the route of the last request that had one, or nil.
func (q *Queue) LastRoute() *ReplyRoute { return q.lastRoute.Load() }

func (q *Queue) flushReplies() {
	if r := q.LastRoute(); r != nil {
		r.flush()
	}
}
