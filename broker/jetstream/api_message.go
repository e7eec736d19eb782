package jetstream

import (
	"bytes"
	"cmp"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"vigil/broker/internal/store"
	"vigil/internal/subject"
)

// getRequest is a request for one message: the message with a sequence, the last message of a
// subject, or the first message of a subject from a sequence or time on.
type getRequest struct {
	Seq       uint64     `json:"seq"`
	LastFor   string     `json:"last_by_subj"`
	NextFor   string     `json:"next_by_subj"`
	StartTime *time.Time `json:"start_time"`
	NoHeader  bool       `json:"no_hdr"`

	// Batch is the number of messages that a direct get returns, and MaxBytes limits their size.
	Batch    int `json:"batch"`
	MaxBytes int `json:"max_bytes"`

	// Requests for the last messages of several subjects are refused.
	MultiLast json.RawMessage `json:"multi_last"`
	UpToSeq   json.RawMessage `json:"up_to_seq"`
	UpToTime  json.RawMessage `json:"up_to_time"`
}

// wantsLastOfSeveral reports whether the client wants the last messages of several subjects, which is not
// supported.
func (r *getRequest) wantsLastOfSeveral() bool {
	return !isEmpty(r.MultiLast) || !isEmpty(r.UpToSeq) || !isEmpty(r.UpToTime)
}

// invalidSelection reports whether the request selects no message, or has fields that exclude each
// other, such as a sequence and a start time.
func (r *getRequest) invalidSelection() bool {
	starts := 0
	for _, set := range []bool{r.Seq > 0, r.StartTime != nil, r.LastFor != ""} {
		if set {
			starts++
		}
	}
	selectsNothing := starts == 0 && r.NextFor == ""
	lastAndNext := r.LastFor != "" && r.NextFor != ""
	return starts > 1 || selectsNothing || lastAndNext
}

// search looks for the message that a request selects.
type search struct {
	stream  *stream
	request *getRequest
	seq     uint64 // the next step begins here
	// The result, after the last step.
	message store.Message
	found   bool
}

func (s *stream) newSearch(r *getRequest) *search {
	seq := r.Seq
	if r.StartTime != nil {
		seq = s.stored.SeqAt(nanoseconds(*r.StartTime))
	}
	return &search{stream: s, request: r, seq: seq}
}

// step reports whether the search is complete.
func (q *search) step() bool {
	stored, r := q.stream.stored, q.request
	switch {
	case !stored.PrepareLast(cmp.Or(r.LastFor, r.NextFor), searchStep):
		return false
	case r.LastFor != "":
		q.message, q.found = q.stream.last(r.LastFor)
	case r.NextFor == "":
		q.message, q.found = stored.Get(q.seq)
	default:
		q.message, q.found, q.seq = stored.Next(q.seq, filter{r.NextFor}, searchStep)
		return q.found || q.seq > stored.State().Last
	}
	return true
}

// last returns the last message whose subject matches pattern.
func (s *stream) last(pattern string) (store.Message, bool) {
	if !subject.HasWildcard(pattern) {
		return s.stored.LastOf([]byte(pattern))
	}
	last := uint64(0) // no message has this sequence
	for _, info := range s.stored.Subjects(filter{pattern}) {
		last = max(last, info.Last)
	}
	return s.stored.Get(last)
}

func (e *engine) messageGet(r *apiRequest) (any, *apiError) {
	var request getRequest
	if err := r.parse(&request); err != nil {
		return nil, err
	}
	if request.invalidSelection() || request.wantsLastOfSeveral() || request.Batch != 0 {
		return nil, errBadRequest
	}
	s, err := e.stream(r)
	if err != nil {
		return nil, err
	}
	q := s.newSearch(&request)
	return s.answerAfter(r, q.step, q.answer)
}

// answer returns the result as a JSON object.
func (q *search) answer() (any, *apiError) {
	if !q.found {
		return nil, errNoMessage
	}
	m := q.message
	if q.request.NoHeader {
		m.Header = nil
	}
	type message struct {
		Subject string    `json:"subject"`
		Seq     uint64    `json:"seq"`
		Header  []byte    `json:"hdrs,omitempty"`
		Data    []byte    `json:"data,omitempty"`
		Time    time.Time `json:"time"`
	}
	return struct {
		responseHead
		Message message `json:"message"`
	}{newHead("stream_msg_get"), message{string(m.Subject), m.Seq, m.Header, m.Payload, unixTime(m.Time)}}, nil
}

func (e *engine) messageDelete(r *apiRequest) (any, *apiError) {
	var request struct {
		Seq     uint64 `json:"seq"`
		NoErase bool   `json:"no_erase"` // ignored: the data stays on disk until its file is written again
	}
	if len(r.payload) == 0 {
		return nil, errBadRequest
	}
	if err := r.parse(&request); err != nil {
		return nil, err
	}
	s, err := e.stream(r)
	switch {
	case err != nil:
		return nil, err
	case s.config.Sealed:
		return nil, errSealed
	case s.config.DenyDelete:
		return nil, apiErrorf(500, 10057, "message delete not permitted")
	case !s.stored.Delete(request.Seq):
		// As in nats-server, a stream on disk has its own error for a sequence outside of its range.
		if state := s.stored.State(); s.config.Storage == storageFile && (request.Seq < state.First || request.Seq > state.Last) {
			return nil, apiErrorf(500, 10057, "no message found")
		}
		return nil, apiErrorf(400, 10043, "sequence %d not found", request.Seq)
	}
	return success{newHead("stream_msg_delete"), true}, nil
}

// directGet does the same as messageGet, but the answer is the message itself and not a JSON object
// that contains it.
func (e *engine) directGet(r *apiRequest) {
	s := e.streams[r.names[0]]
	if s == nil || !s.config.AllowDirect {
		e.noResponders(r.reply)
		return
	}
	var request getRequest
	inSubject := len(r.names) > 1 // the request's subject ends with the subject of the wanted message
	if !inSubject && len(r.payload) == 0 {
		e.out.status(r.reply, "408 Empty Request", "")
		return
	}
	malformed := len(r.payload) > 0 && json.Unmarshal(r.payload, &request) != nil // unknown fields are ignored, as in nats-server
	// Permissions can allow only certain subjects. So the payload must not select another message.
	payloadSelects := request.Seq > 0 || request.StartTime != nil || request.LastFor != "" || request.NextFor != "" || request.Batch != 0
	selectsTwice := inSubject && payloadSelects
	if inSubject {
		request.LastFor = strings.Join(r.names[1:], ".")
	}
	switch {
	case malformed:
		e.out.status(r.reply, "408 Malformed Request", "")
	case selectsTwice:
		e.out.status(r.reply, "408 Bad Request", "")
	case request.invalidSelection(), request.wantsLastOfSeveral(), request.Batch < 0, request.Batch > 0 && request.LastFor != "":
		e.out.status(r.reply, "408 Bad Request", "")
	case request.Batch > 0:
		b := &directBatch{search: s.newSearch(&request), reply: bytes.Clone(r.reply)}
		if !b.step() {
			s.startDirectJob(b.step, b.reply)
		}
	default:
		if q := s.newSearch(&request); !q.sendDirect(r.reply) {
			reply := bytes.Clone(r.reply)
			s.startDirectJob(func() bool { return q.sendDirect(reply) }, reply)
		}
	}
}

// startDirectJob starts a job whose steps answer a direct get.
func (s *stream) startDirectJob(step func() bool, reply []byte) {
	s.startJob(step, func(err *apiError) {
		if err != nil {
			s.engine.noResponders(reply)
		}
	})
}

// sendDirect does a step. If the search is then complete, it sends the result and returns true.
func (q *search) sendDirect(reply []byte) bool {
	switch out := &q.stream.engine.out; {
	case !q.step():
		return false
	case q.found:
		out.respond(reply, append(q.stream.directHeader(&q.message, q.request.NoHeader), "\r\n"...), q.message.Payload)
	default:
		out.status(reply, "404 Message Not Found", "")
	}
	return true
}

// directHeader returns the header block of a message in a direct get, without the empty line at its
// end. If withoutOwn is set, the block does not have the message's own headers.
func (s *stream) directHeader(m *store.Message, withoutOwn bool) []byte {
	header := m.Header
	if withoutOwn {
		header = nil
	}
	return fmt.Appendf(openHeader(header),
		"Nats-Stream: %s\r\nNats-Subject: %s\r\nNats-Sequence: %d\r\nNats-Time-Stamp: %s\r\n",
		s.config.Name, m.Subject, m.Seq, unixTime(m.Time).Format(time.RFC3339Nano))
}

// maxDirectBytes limits the total size of the messages of one direct get, in bytes.
const maxDirectBytes = 64 << 20

// directBatch sends several messages, one after the other, and then the status 204.
type directBatch struct {
	search *search
	reply  []byte
	// pending is the number of selected messages that are not sent yet. It is valid if counted is set.
	pending uint64
	counted bool
	// sent and sentBytes are totals. last is the sequence of the last message that was sent.
	sent, sentBytes int
	last            uint64
}

// step sends the next messages. It reports whether the batch is complete.
func (b *directBatch) step() bool {
	q, s, r := b.search, b.search.stream, b.search.request
	var selected filter
	if r.NextFor != "" {
		selected = filter{r.NextFor}
	}
	if !b.counted {
		if !s.stored.PrepareCount(q.seq, selected, countStep) {
			return false
		}
		b.pending, b.counted = s.stored.Count(q.seq, selected), true
	}
	out, maxBytes := &s.engine.out, lowestLimit(maxDirectBytes, r.MaxBytes)
	for steps := purgeStep; b.sent < r.Batch && b.sentBytes < maxBytes && b.pending > 0 && q.seq <= s.stored.State().Last; {
		if steps <= 0 {
			return false
		}
		q.seq = max(q.seq, s.stored.State().First)
		m, found, next := s.stored.Next(q.seq, selected, searchStep)
		steps -= m.Steps() + int(min(next-q.seq, searchStep))/8 // skipping a message costs less than sending it
		if q.seq = next; !found {
			steps = 0
			continue
		}
		b.pending--
		header := fmt.Appendf(s.directHeader(&m, r.NoHeader), "Nats-Num-Pending: %d\r\nNats-Last-Sequence: %d\r\n\r\n", b.pending, b.last)
		out.respond(b.reply, header, m.Payload)
		b.last, b.sent, b.sentBytes = m.Seq, b.sent+1, b.sentBytes+len(m.Subject)+len(m.Header)+len(m.Payload)
	}
	if b.sent == 0 {
		out.status(b.reply, "404 Message Not Found", "")
	} else {
		out.status(b.reply, "204 EOB", fmt.Sprintf("Nats-Num-Pending: %d\r\nNats-Last-Sequence: %d\r\n", b.pending, b.last))
	}
	return true
}
