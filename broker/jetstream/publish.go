package jetstream

import (
	"bytes"
	"math"
	"strconv"

	"vigil/broker/internal/store"
	"vigil/internal/wire"
)

// newMessage is a message to store.
type newMessage struct {
	subject, reply, header, payload []byte
}

// publish stores a published message and sends the ack.
func (e *engine) publish(s *stream, op *wire.Op) {
	// The broker adds the header Nats-Request-Info to messages from other accounts.
	msg := newMessage{op.Subject, op.Reply, wire.RemoveHeader(withoutStatus(op.Header()), "Nats-Request-Info"), op.Payload()}
	if s.config.NoAck {
		msg.reply = nil
	}
	seq, duplicate, err := e.storeMessage(s, &msg)
	e.acknowledge(s, msg.reply, seq, duplicate, err)
}

// acknowledge sends the result of storeMessage to the publisher.
func (e *engine) acknowledge(s *stream, reply []byte, seq uint64, duplicate bool, err *apiError) {
	if len(reply) == 0 {
		return
	}
	if err != nil {
		e.publishError(reply, s.config.Name, err)
		return
	}
	b := append(e.scratch[:0], `{"stream":`...) // json.Marshal would be slower
	b = append(b, s.quotedName...)
	b = append(b, `,"seq":`...)
	b = strconv.AppendUint(b, seq, 10)
	if e.domain != "" {
		b = append(append(b, `,"domain":`...), e.quotedDomain...)
	}
	if duplicate {
		b = append(b, `,"duplicate":true`...)
	}
	e.scratch = append(b, '}')
	e.out.respond(reply, nil, e.scratch)
}

// publishError sends the error for a message that was not stored.
func (e *engine) publishError(reply []byte, stream string, err *apiError) {
	e.out.json(reply, struct {
		Error  *apiError `json:"error"`
		Stream string    `json:"stream"`
		Seq    uint64    `json:"seq"`
	}{err, stream, 0})
}

// withoutStatus removes a status from the first line of a header block, such as 503 in "NATS/1.0
// 503". With a status, clients would take the stored message for an error.
func withoutStatus(header []byte) []byte {
	const version = "NATS/1.0"
	line := bytes.IndexByte(header, '\r')
	if line <= len(version) {
		return header
	}
	return append([]byte(version), header[line:]...)
}

// storeMessage checks and stores a message, and returns its sequence. If a message with the same
// message ID is already stored, duplicate is true and seq is the sequence of that message.
func (e *engine) storeMessage(s *stream, msg *newMessage) (seq uint64, duplicate bool, err *apiError) {
	state := s.stored.State()
	size := len(msg.header) + len(msg.payload)
	switch {
	case e.suspended[s.config.Name] == s: // the store has failed and is not open again yet
		return 0, false, e.suspendErr
	case bytes.HasSuffix(msg.reply, fastBatch):
		return 0, false, apiErrorf(400, 10205, "batch publish is disabled")
	case s.config.Sealed:
		return 0, false, errSealed
	case len(msg.header) > math.MaxUint16:
		return 0, false, apiErrorf(400, 10097, "header size exceeds maximum allowed of 64k")
	case s.config.MaxMsgSize > 0 && int64(size) > s.config.MaxMsgSize:
		return 0, false, apiErrorf(400, 10054, "message size exceeds maximum allowed")
	}
	id := ""
	if len(msg.header) > 0 {
		seq, duplicate, err = s.checkHeaders(msg, &state, e.now)
		if duplicate || err != nil {
			return seq, duplicate, err
		}
		value, _ := wire.FindHeader(msg.header, headerMsgID)
		id = string(value)
	}
	if err := e.checkUsage(s, msg, id); err != nil {
		return 0, false, err
	}
	if err := s.checkLimits(msg, &state); err != nil {
		return 0, false, err
	}
	return s.add(msg, id, e.wallTime(e.now)), false, nil
}

// add stores a message that has passed all checks, and returns its sequence. id is its message ID
// or "". stored is its time on the wall clock.
func (s *stream) add(msg *newMessage, id string, stored int64) (seq uint64) {
	e := s.engine
	if s.config.Retention == retentionInterest && !s.hasInterest(msg.subject) {
		// No consumer needs the message, so it is not stored. The publisher still gets a sequence.
		seq = s.stored.State().Last + 1
		s.stored.Skip(seq)
	} else {
		seq = s.stored.Append(stored, msg.subject, msg.header, msg.payload)
		for c := range s.consumers.candidates(msg.subject) {
			if c.messageStored(seq, msg.subject) {
				e.wake(c)
			}
		}
		s.wakeReaders()
	}
	s.lastMsgID = id
	if id != "" {
		s.duplicates.add(id, seq, e.now, e.wallTime(e.now), s.config.Storage == storageMemory)
	}
	if s.config.MaxAge > 0 && s.expiry.index < 0 { // the timer is stopped while the stream is empty
		e.timers.set(&s.expiry, after(e.now, s.config.MaxAge))
	}
	s.rollUp(msg, seq)
	return seq
}

// hasInterest reports whether any consumer selects messages with that subject.
func (s *stream) hasInterest(subject []byte) bool {
	for c := range s.consumers.candidates(subject) {
		if c.filter.Matches(subject) {
			return true
		}
	}
	return false
}

// fastBatch is the end of the reply subject if a publisher wants one ack for a batch of messages.
// That is not supported.
var fastBatch = []byte(".$FI")

// unsupportedHeaders are headers for features that Vigil does not have, with nats-server's errors
// for disabled features.
var unsupportedHeaders = []struct {
	name string
	err  *apiError
}{
	{"Nats-TTL", apiErrorf(400, 10166, "per-message TTL is disabled")},
	{"Nats-Incr", apiErrorf(400, 10168, "message counters is disabled")},
	{"Nats-Batch-Id", apiErrorf(400, 10174, "atomic publish is disabled")},
	{"Nats-Schedule", apiErrorf(400, 10188, "message schedules is disabled")},
}

// checkHeaders checks the headers that can prevent a message from being stored, such as
// Nats-Expected-Last-Sequence. The order of the checks is that of nats-server. For a duplicate, seq
// is the sequence of the first message with that message ID.
func (s *stream) checkHeaders(msg *newMessage, state *store.State, now int64) (seq uint64, duplicate bool, err *apiError) {
	header := func(name string) (string, bool) {
		value, ok := wire.FindHeader(msg.header, name)
		return string(value), ok
	}
	if name, ok := header("Nats-Expected-Stream"); ok && name != s.config.Name {
		return 0, false, apiErrorf(400, 10060, "expected stream does not match")
	}
	for _, h := range unsupportedHeaders {
		if _, ok := header(h.name); ok {
			return 0, false, h.err
		}
	}
	if err := s.checkExpectedSubjectSeq(msg, header); err != nil {
		return 0, false, err
	}
	if text, ok := header("Nats-Expected-Last-Sequence"); ok {
		if want, err := strconv.ParseUint(text, 10, 64); err != nil || want != state.Last {
			return 0, false, errWrongLast(state.Last)
		}
	}
	if id, ok := header(headerMsgID); ok && id != "" {
		s.duplicates.forget(now - int64(s.config.Duplicates))
		if first, seen := s.duplicates.seqs[id]; seen {
			return first, true, nil
		}
	}
	if id, ok := header("Nats-Expected-Last-Msg-Id"); ok && id != s.lastMsgID {
		return 0, false, apiErrorf(400, 10070, "wrong last msg ID: %s", s.lastMsgID)
	}
	if rollup, ok := header(headerRollup); ok {
		switch {
		case !s.config.AllowRollup || s.config.DenyPurge:
			return 0, false, apiErrorf(500, 10111, "rollup not permitted")
		case rollup != rollupSubject && rollup != rollupAll:
			return 0, false, apiErrorf(500, 10111, "rollup value invalid: %q", rollup)
		}
	}
	return 0, false, nil
}

func errWrongLast(last uint64) *apiError {
	return apiErrorf(400, 10071, "wrong last sequence: %d", last)
}

// checkExpectedSubjectSeq returns an error if the last message of the subject does not have the
// sequence that the publisher expects. A publisher that expects no message sends 0. It can also
// name another subject for this check, which can have wildcards.
func (s *stream) checkExpectedSubjectSeq(msg *newMessage, header func(string) (string, bool)) *apiError {
	text, ok := header("Nats-Expected-Last-Subject-Sequence")
	pattern, hasPattern := header("Nats-Expected-Last-Subject-Sequence-Subject")
	if !ok {
		if hasPattern {
			return apiErrorf(400, 10193, "missing sequence for expected last sequence per subject")
		}
		return nil
	}
	if !hasPattern {
		pattern = string(msg.subject)
	}
	last := uint64(0)
	for _, info := range s.stored.Subjects(filter{pattern}) {
		last = max(last, info.Last)
	}
	if want, err := strconv.ParseUint(text, 10, 64); err != nil || want != last {
		return errWrongLast(last)
	}
	return nil
}

// checkLimits returns an error if a message would exceed the stream's limits and the stream may not
// remove older messages to make space.
func (s *stream) checkLimits(msg *newMessage, state *store.State) *apiError {
	c := &s.config
	size := s.stored.Size(&store.Message{Subject: msg.subject, Header: msg.header, Payload: msg.payload})
	if c.MaxBytes > 0 && size > uint64(c.MaxBytes) {
		return apiErrorf(503, 10077, "maximum bytes exceeded")
	}
	if c.Discard != discardNew {
		return nil
	}
	subjectFilter, replaces := filter{string(msg.subject)}, false // replaces: the store removes the subject's oldest message
	if c.MaxMsgsPerSubject > 0 {
		for _, info := range s.stored.Subjects(subjectFilter) {
			replaces = info.Messages >= uint64(c.MaxMsgsPerSubject)
		}
	}
	if replaces && c.DiscardNewPerSubject {
		if _, rollup := wire.FindHeader(msg.header, headerRollup); !rollup { // a rollup removes the earlier messages
			return apiErrorf(503, 10077, "maximum messages per subject exceeded")
		}
	}
	if c.MaxMsgs > 0 && state.Messages >= uint64(c.MaxMsgs) && !replaces {
		return apiErrorf(503, 10077, "maximum messages exceeded")
	}
	if c.MaxBytes > 0 && state.Bytes+size > uint64(c.MaxBytes) {
		full := apiErrorf(503, 10077, "maximum bytes exceeded")
		if !replaces {
			return full
		}
		// The message is accepted only if it is not larger than the message that it replaces.
		if oldest, _, _ := s.stored.Next(0, subjectFilter, math.MaxInt); s.stored.Size(&oldest) < size {
			return full
		}
	}
	return nil
}

const (
	headerRollup  = "Nats-Rollup"
	rollupSubject = "sub"
	rollupAll     = "all"
)

// rollUp handles the header Nats-Rollup. It removes all earlier messages of the stream, or those
// with the same subject. If that needs a job, the job sends the ack, and rollUp clears msg.reply.
func (s *stream) rollUp(msg *newMessage, seq uint64) {
	if len(msg.header) == 0 {
		return
	}
	var f filter
	switch value, _ := wire.FindHeader(msg.header, headerRollup); string(value) {
	case rollupAll:
	case rollupSubject:
		f = filter{string(msg.subject)}
	default:
		return
	}
	if p := s.newPurge(f, seq, 0); !p.step() {
		reply := bytes.Clone(msg.reply)
		msg.reply = nil
		s.startJob(p.step, func(err *apiError) { s.engine.acknowledge(s, reply, seq, false, err) })
	}
}
