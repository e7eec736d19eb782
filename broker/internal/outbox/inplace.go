package outbox

import (
	"vigil/broker/internal/closing"
	"vigil/broker/internal/mem"
)

// partsWriter writes slices without joining them. It does not wait.
type partsWriter interface {
	WriteParts(parts [3][]byte) (n int, err error)
}

var lineEnd = []byte("\r\n")

// SendWithBody is like Add, for head, body and CR LF. Neither may be empty. head is a pooled buffer that now belongs to
// the outbox, and body stays the caller's. If nothing is queued, SendWithBody writes at once, and copies only the bytes
// that the socket does not take.
func (q *Queue) SendWithBody(head, body []byte, t Ticket) (congested bool) {
	defer mem.Put(head)
	parts := [...][]byte{head, body, lineEnd}
	size, w := len(head)+len(body)+len(lineEnd), partsWriterOf(q.conn)
	q.mu.Lock()
	if q.phase != open || q.writer != idle || w == nil || size > q.limit {
		q.mu.Unlock() // the writer must not wait for the copy
		return q.Add(joinFrom(0, size, parts), t)
	}
	settled := q.useTicketLocked(t)
	if settled != nil {
		defer close(settled)
	}
	q.writer = writing // nothing is queued
	q.mu.Unlock()
	n, err := w.WriteParts(parts)
	if err != nil {
		q.fail(closing.WriteError)
	} else if n < size {
		q.queueFirst(joinFrom(n, size, parts), 0, n > 0)
	}
	q.writeNow() // even if the outbox is closed: next may have to call endFunc
	return false
}

// joinFrom returns a pooled buffer with the parts, without the first n of their size bytes.
func joinFrom(n, size int, parts [3][]byte) []byte {
	b := mem.Get(size - n)
	for _, part := range parts {
		skipped := min(n, len(part))
		b, n = append(b, part[skipped:]...), n-skipped
	}
	return b
}
