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

// message is output that ends with a large payload, and then CR LF. head is a pooled buffer. Neither part is empty.
type message struct{ head, body []byte }

func (m message) size() int { return len(m.head) + len(m.body) + len(lineEnd) }

// joinFrom returns a pooled buffer with the message, without its first n bytes.
func (m message) joinFrom(n int) []byte {
	b := mem.Get(m.size() - n)
	for _, part := range [...][]byte{m.head, m.body, lineEnd} {
		skipped := min(n, len(part))
		b, n = append(b, part[skipped:]...), n-skipped
	}
	return b
}

// SendWithBody is like Add, for head, body and CR LF. Neither may be empty. head is a pooled buffer that now belongs to
// the outbox. If nothing is queued, SendWithBody writes at once, and copies only the bytes that the socket does not take.
// Otherwise it queues a copy, or a reference if isLent is set: body must then never change.
func (q *Queue) SendWithBody(head, body []byte, isLent bool, t Ticket) (congested bool) {
	m, w := message{head, body}, partsWriterOf(q.conn)
	q.mu.Lock()
	mayWrite := q.phase == open && q.writer == idle && w != nil && m.size() <= q.limit
	if !mayWrite && (!isLent || q.phase != open) {
		q.mu.Unlock() // the writer must not wait for the copy
		defer mem.Put(head)
		return q.Add(m.joinFrom(0), t)
	}
	settled := q.useTicketLocked(t)
	if settled != nil {
		defer close(settled)
	}
	if !mayWrite {
		q.beginOutputLocked()
		q.pending += m.size()
		q.queuedCap += cap(head) + len(body)
		q.pushPart(part{own: head, lent: body})
		return q.queuedLocked(q.writeNow)
	}
	q.writer = writing // nothing is queued
	q.mu.Unlock()
	q.writeMessage(w, m, 0)
	q.writeNow() // even if the outbox is closed: next may have to call endFunc
	return false
}

// writeMessage writes a message that is not in the queue, and queues its rest. pending still has counted of its bytes, so
// that no publisher takes their space too early. The caller must have set writing.
func (q *Queue) writeMessage(w partsWriter, m message, counted int) {
	defer mem.Put(m.head)
	n, err := w.WriteParts([...][]byte{m.head, m.body, lineEnd})
	switch {
	case err != nil:
		q.fail(closing.WriteError)
	case n < m.size():
		q.queueFirst(m.joinFrom(n), 0, counted, n > 0)
	case counted > 0:
		q.mu.Lock()
		defer q.mu.Unlock()
		if q.phase != closed {
			q.pending -= counted
			q.progressLocked()
		}
	}
}

// writeLent writes the next output if that has a lent payload, and the connection needs no copy of it.
func (q *Queue) writeLent() (hasWritten bool) {
	q.mu.Lock()
	var w partsWriter
	if len(q.queue) == 0 && q.backlog != nil && q.backlog.parts[q.backlog.first].lent != nil && q.endFunc == nil {
		w = partsWriterOf(q.conn)
	}
	if w == nil {
		q.mu.Unlock()
		return false
	}
	m := message{body: q.backlog.parts[q.backlog.first].lent}
	m.head = q.popPart()
	q.queue = q.inline[:0]
	q.mu.Unlock()
	q.writeMessage(w, m, m.size())
	return true
}
