package outbox

import (
	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

// pairWriter writes two slices without joining them. It does not wait.
type pairWriter interface {
	WritePair(head, body []byte) (n int, err error)
}

// SendWithBody is like Add, for head followed by body. Neither may be empty. head is a pooled buffer that now belongs to
// the outbox, and body stays the caller's. If nothing is queued, SendWithBody writes at once, and copies only the bytes
// that the socket does not take.
func (q *Queue) SendWithBody(head, body []byte, t Ticket) (congested bool) {
	defer mem.Put(head)
	size, w := len(head)+len(body), pairWriterOf(q.conn)
	q.mu.Lock()
	if q.phase != open || q.writer != idle || w == nil || size > q.limit {
		q.mu.Unlock() // the writer must not wait for the copy
		return q.Add(joinFrom(0, head, body), t)
	}
	settled := q.useTicketLocked(t)
	if settled != nil {
		defer close(settled)
	}
	q.writer = writing // nothing is queued
	q.mu.Unlock()
	n, err := w.WritePair(head, body)
	if err != nil {
		q.fail(closing.WriteError)
	} else if n < size {
		q.queueFirst(joinFrom(n, head, body), 0, n > 0)
	}
	q.writeNow() // even if the outbox is closed: next may have to call endFunc
	return false
}

// joinFrom returns a pooled buffer with head and body, without their first n bytes.
func joinFrom(n int, head, body []byte) []byte {
	inHead := min(n, len(head))
	head, body = head[inHead:], body[n-inHead:]
	return append(append(mem.Get(len(head)+len(body)), head...), body...)
}
