package jetstream

import (
	"encoding/json"
	"fmt"
	"math"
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

// find returns the requested message.
func (s *stream) find(r *getRequest) (m store.Message, found bool) {
	if r.LastFor != "" {
		return s.last(r.LastFor)
	}
	seq := r.Seq
	if r.StartTime != nil {
		seq = s.stored.SeqAt(nanoseconds(*r.StartTime))
	}
	if r.NextFor == "" {
		return s.stored.Get(seq)
	}
	m, found, _ = s.stored.Next(seq, filter{r.NextFor}, math.MaxInt)
	return m, found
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
	m, found := s.find(&request)
	if !found {
		return nil, errNoMessage
	}
	if request.NoHeader {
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
		s.directBatch(&request, r.reply)
	default:
		m, found := s.find(&request)
		if !found {
			e.out.status(r.reply, "404 Message Not Found", "")
			return
		}
		e.out.respond(r.reply, append(s.directHeader(&m, request.NoHeader), "\r\n"...), m.Payload)
	}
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
func (s *stream) directBatch(r *getRequest, reply []byte) {
	out, seq, selected := &s.engine.out, r.Seq, filter(nil)
	if r.StartTime != nil {
		seq = s.stored.SeqAt(nanoseconds(*r.StartTime))
	}
	if r.NextFor != "" {
		selected = filter{r.NextFor}
	}
	maxBytes := maxDirectBytes
	if r.MaxBytes > 0 {
		maxBytes = min(maxBytes, r.MaxBytes)
	}
	pending, last := s.stored.Count(seq, selected), uint64(0)
	for n, sent := 0, 0; n < r.Batch && sent < maxBytes; n++ {
		m, found, next := s.stored.Next(seq, selected, math.MaxInt)
		if !found {
			if n == 0 {
				out.status(reply, "404 Message Not Found", "")
				return
			}
			break
		}
		seq, pending = next, pending-1
		header := fmt.Appendf(s.directHeader(&m, r.NoHeader), "Nats-Num-Pending: %d\r\nNats-Last-Sequence: %d\r\n\r\n", pending, last)
		out.respond(reply, header, m.Payload)
		last, sent = m.Seq, sent+len(m.Subject)+len(m.Header)+len(m.Payload)
	}
	out.status(reply, "204 EOB", fmt.Sprintf("Nats-Num-Pending: %d\r\nNats-Last-Sequence: %d\r\n", pending, last))
}
