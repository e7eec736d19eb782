package jetstream

import (
	"fmt"
	"math"
	"slices"

	"vigil/broker/internal/store"
	"vigil/internal/subject"
)

// maxMultiLast limits the subjects of a direct get with multi_last, as in nats-server.
const maxMultiLast = 1024

// The limits for one call of send. They are enough for maxMultiLast small messages that are in the cache.
const (
	maxSendWork  = 3 * store.Millisecond
	maxSendBytes = 500 << 10
)

// multiLast answers a direct get for the last messages of several subjects.
type multiLast struct {
	stream  *stream
	request *getRequest
	reply   []byte
	upTo    uint64   // later messages do not count
	seqs    []uint64 // of the messages found so far
	walk    store.SubjectWalk
	// later has the subjects whose last message is after upTo. The search for an earlier message of
	// later[0] continues before the sequence end.
	later []string
	end   uint64
	directProgress
	// refused is set for a long list with wildcards: each of them can need a walk through all subjects.
	refused bool
}

func (s *stream) newMultiLast(r *getRequest, reply []byte) *multiLast {
	q := &multiLast{stream: s, request: r, reply: reply, upTo: s.stored.State().Last, walk: store.NewSubjectWalk(r.MultiLast)}
	switch {
	case r.UpToTime != nil:
		q.upTo = s.stored.SeqAt(nanoseconds(*r.UpToTime)) - 1
	case r.UpToSeq > 0:
		q.upTo = r.UpToSeq
	}
	q.end = q.limit()
	q.refused = len(r.MultiLast) > maxMultiLast && slices.ContainsFunc(r.MultiLast, subject.HasWildcard)
	return q
}

// limit returns the first sequence that does not count.
func (q *multiLast) limit() uint64 { return min(q.upTo, q.stream.stored.State().Last) + 1 }

// visit adds a subject, unless the search has enough to do.
func (q *multiLast) visit(name string, info store.Subject) bool {
	switch {
	case len(q.seqs) > maxMultiLast, len(q.later) > maxMultiLast:
		return false
	case info.Last > q.upTo && q.request.UpToTime == nil && q.request.UpToSeq == 0: // stored between the steps
		q.upTo, q.seqs = info.Last, append(q.seqs, info.Last)
	case info.Last > q.upTo:
		q.later = append(q.later, name)
	default:
		q.seqs = append(q.seqs, info.Last)
	}
	return true
}

// step visits some subjects, or searches for the message of one subject. After the last search, it starts to
// send the answer, and returns true.
func (q *multiLast) step() bool {
	if q.refused {
		q.stream.engine.out.status(q.reply, "413 Too Many Subjects With Wildcards", "")
		return true
	}
	steps := searchStep
	if f := q.request.MultiLast; len(f) <= maxMultiLast && !slices.ContainsFunc(f, subject.HasWildcard) && q.stream.stored.KnowsAllLast() {
		steps = math.MaxInt // so the messages are those of one moment
	}
	visitedAll := len(q.later) == 0 && q.stream.stored.Walk(&q.walk, steps, q.visit)
	if visitedAll && len(q.later) == 0 || len(q.seqs) > maxMultiLast {
		if s := q.stream; !q.send() { // other input could remove the messages that are not sent yet
			s.held.runAlone(q.send, func(*apiError) { s.engine.noResponders(q.reply) })
		}
		return true
	}
	if len(q.later) == 0 {
		return false
	}
	next, remaining := q.stream.stored.CountBack(filter{q.later[0]}, q.end, 1, searchStep)
	if remaining == 0 {
		q.seqs = append(q.seqs, next)
	}
	if q.end = next; remaining == 0 || next == 0 {
		q.later, q.end = q.later[1:], q.limit()
	}
	return false
}

// send sends the next messages, and after the last one the status 204. It reports whether the answer
// is complete.
func (q *multiLast) send() bool {
	s, r, out := q.stream, q.request, &q.stream.engine.out
	switch {
	case len(q.seqs) == 0:
		s.endDirect(q.reply, "404 No Results", "")
		return true
	case len(q.seqs) > maxMultiLast:
		out.status(q.reply, "413 Too Many Results", "")
		return true
	}
	slices.Sort(q.seqs)
	first, _ := slices.BinarySearch(q.seqs, r.Seq)
	seqs, maxBytes := q.seqs[first+q.sent:], lowestLimit(maxDirectBytes, r.MaxBytes)
	budget := s.engine.meter.Budget(maxSendWork)
	for before := q.sentBytes; len(seqs) > 0 && q.sentBytes < maxBytes && !exceeds(q.sent+1, r.Batch); {
		if budget.Spent() || q.sentBytes-before >= maxSendBytes {
			return false
		}
		m, ok := s.stored.Get(seqs[0])
		if !ok { // it was removed between the steps
			s.endDirect(q.reply, "404 Message Not Found", "")
			return true
		}
		seqs = seqs[1:]
		s.engine.meter.Add(directWork)
		out.respond(q.reply, s.batchHeader(&m, uint64(len(seqs)), q.last), m.Payload)
		q.add(&m)
	}
	s.endDirect(q.reply, "204 EOB", batchPosition(uint64(len(seqs)), q.last)+fmt.Sprintf("Nats-UpTo-Sequence: %d\r\n", q.upTo))
	return true
}
