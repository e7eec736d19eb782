package jetstream

import (
	"fmt"
	"slices"
)

// maxMultiLast limits the subjects of a direct get with multi_last, as in nats-server.
const maxMultiLast = 1024

// multiLast answers a direct get for the last messages of several subjects.
type multiLast struct {
	stream  *stream
	request *getRequest
	reply   []byte
	upTo    uint64   // later messages do not count
	seqs    []uint64 // of the messages found so far
	// later has the subjects whose last message is after upTo. The search for an earlier message of
	// later[0] continues before the sequence end.
	later []string
	end   uint64
}

func (s *stream) newMultiLast(r *getRequest, reply []byte) *multiLast {
	q := &multiLast{stream: s, request: r, reply: reply, upTo: s.stored.State().Last}
	switch {
	case r.UpToTime != nil:
		q.upTo = s.stored.SeqAt(nanoseconds(*r.UpToTime)) - 1
	case r.UpToSeq > 0:
		q.upTo = r.UpToSeq
	}
	q.end = min(q.upTo, s.stored.State().Last) + 1
	for name, info := range s.stored.Subjects(r.MultiLast) {
		if info.Last > q.upTo {
			q.later = append(q.later, name)
		} else if q.seqs = append(q.seqs, info.Last); len(q.seqs) > maxMultiLast {
			break
		}
	}
	return q
}

// step searches for the message of one subject, or sends the answer. It reports whether it has sent
// the answer.
func (q *multiLast) step() bool {
	if len(q.later) == 0 || len(q.seqs) > maxMultiLast {
		q.send()
		return true
	}
	next, remaining := q.stream.stored.CountBack(filter{q.later[0]}, q.end, 1, searchStep)
	if remaining == 0 {
		q.seqs = append(q.seqs, next)
	}
	if q.end = next; remaining == 0 || next == 0 {
		q.later, q.end = q.later[1:], q.upTo+1
	}
	return false
}

// send sends the messages, and then the status 204.
func (q *multiLast) send() {
	s, r, out := q.stream, q.request, &q.stream.engine.out
	switch {
	case len(q.seqs) == 0:
		out.status(q.reply, "404 No Results", "")
		return
	case len(q.seqs) > maxMultiLast:
		out.status(q.reply, "413 Too Many Results", "")
		return
	}
	slices.Sort(q.seqs)
	first, _ := slices.BinarySearch(q.seqs, r.Seq)
	seqs, last := q.seqs[first:], uint64(0)
	for sent, room := 0, lowestLimit(maxDirectBytes, r.MaxBytes); len(seqs) > 0 && room > 0 && !exceeds(sent+1, r.Batch); sent++ {
		m, ok := s.stored.Get(seqs[0])
		if !ok { // it was removed between the steps
			out.status(q.reply, "404 Message Not Found", "")
			return
		}
		seqs = seqs[1:]
		out.respond(q.reply, s.batchHeader(&m, uint64(len(seqs)), last), m.Payload)
		last, room = m.Seq, room-len(m.Subject)-len(m.Header)-len(m.Payload)
	}
	out.status(q.reply, "204 EOB", batchPosition(uint64(len(seqs)), last)+fmt.Sprintf("Nats-UpTo-Sequence: %d\r\n", q.upTo))
}
