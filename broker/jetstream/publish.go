package jetstream

//vigil:pure

import (
	"bytes"
	"strconv"

	"vigil/broker/internal/store"
	"vigil/broker/jetstream/internal/api"
	"vigil/broker/jetstream/internal/clock"
	"vigil/broker/jetstream/internal/tasks"
	"vigil/internal/wire"
)

// newMessage is a message to store.
type newMessage struct {
	subject, reply, header, payload []byte
	// copied is set if the message is not from a publisher, but from another stream or a schedule.
	// It may then have headers for features that the stream does not allow.
	copied bool
	// republishes is the number of streams that have republished the message.
	republishes int
	// batch has the earlier messages of the same atomic batch, or is nil.
	batch *checkedBatch
}

// publish stores a published message and sends the ack, now or in its turn.
func (e *engine) publish(s *stream, op *wire.Op) {
	q := s.queue
	if q.IsOpen() && s.preparePublish(op) {
		q.Begin()
		e.publishNow(s, op)
		q.End()
		return
	}
	clone, size := tasks.CloneOp(op)
	q.Wait(tasks.Task{Size: size, Step: func() bool {
		s := e.streamOfSID(clone.SID) // an earlier operation may have changed or deleted the stream
		switch {
		case s == nil:
			e.refuseLateMessage(clone)
		case !s.preparePublish(clone):
			return false
		default:
			e.publishNow(s, clone)
		}
		return true
	}})
}

// publishNow stores a published message and sends the ack.
func (e *engine) publishNow(s *stream, op *wire.Op) {
	var msg newMessage
	msg.subject, msg.reply, msg.payload = op.Subject, op.Reply, op.Payload()
	if op.HeaderLen > 0 { // the broker adds Nats-Request-Info to messages from other accounts
		msg.header = wire.RemoveHeader(withoutStatus(op.Header()), "Nats-Request-Info")
	}
	if s.config.NoAck {
		msg.reply = nil
	}
	reply, batchID := msg.reply, []byte(nil)
	if h := headers(msg.header); h.hasReserved() {
		if batchID = h.get(headerBatchID); h.has(headerTraceDest) {
			msg.header = h.with(headerTraceDest, "trace disabled") // not a subject, so deliveries are not traced
		}
	}
	var err *api.Error
	switch {
	case s.isUnreadable():
		err = api.ErrUnreadable
	case bytes.HasSuffix(op.Reply, []byte(fastBatchSuffix)):
		err = s.publishFast(op.Reply, &msg)
	case len(batchID) > 0:
		err = s.publishAtomic(string(batchID), &msg)
	default:
		err = s.publishSingle(&msg)
	}
	if err != nil && s.isUnreadable() { // a check may have failed because it could not read a message
		err = api.ErrUnreadable
	}
	if err != nil {
		e.publishError(reply, s.config.Name, err)
	}
}

const headerTraceDest = "Nats-Trace-Dest"

// publishSingle handles a message that is not part of a batch. It sends the ack, unless it returns
// an error.
func (s *stream) publishSingle(msg *newMessage) *api.Error {
	seq, duplicate, err := s.engine.storeMessage(s, msg)
	if err != nil {
		return err
	}
	var total []byte
	if s.config.AllowMsgCounter && !duplicate {
		total = bytes.Trim(msg.payload, "{}")
	}
	s.engine.acknowledge(s, msg.reply, seq, duplicate, total)
	return nil
}

// acknowledge sends the sequence of a stored message to its publisher. more has further fields for
// the JSON object. If the message has added tasks, such as a roll-up, the ack follows them.
func (e *engine) acknowledge(s *stream, reply []byte, seq uint64, duplicate bool, more []byte) {
	if len(reply) == 0 {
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
	if len(more) > 0 {
		b = append(append(b, ','), more...)
	}
	e.scratch = append(b, '}')
	if !s.queue.HasAdded() {
		e.out.Respond(reply, nil, e.scratch)
		return
	}
	target, ack := bytes.Clone(reply), bytes.Clone(e.scratch)
	s.queue.Then(tasks.Task{Stream: s, Step: tasks.Once(func() { e.out.Respond(target, nil, ack) }),
		Fail: func(err *api.Error) { e.publishError(target, s.config.Name, err) }})
}

// publishError sends the error for a message that was not stored.
func (e *engine) publishError(reply []byte, stream string, err *api.Error) {
	e.out.JSON(reply, struct {
		Error  *api.Error `json:"error"`
		Stream string     `json:"stream"`
		Seq    uint64     `json:"seq"`
	}{err, stream, 0})
}

// storeMessage checks and stores a message, and returns its sequence. If a message with the same
// message ID is already stored, duplicate is true and seq is the sequence of that message.
func (e *engine) storeMessage(s *stream, msg *newMessage) (seq uint64, duplicate bool, err *api.Error) {
	s.transformSubject(msg)
	id, first, err := s.checkMessage(msg)
	if err != nil || first > 0 {
		return first, first > 0, err
	}
	before := s.stored.Savepoint()
	seq = s.add(msg, id, e.clock.Wall())
	return seq, false, s.checkStored(before)
}

// add stores a message that has passed all checks, and returns its sequence. id is its message ID
// or "". stored is its time on the wall clock.
func (s *stream) add(msg *newMessage, id string, stored int64) (seq uint64) {
	e, reserved, kept := s.engine, headers(msg.header).hasReserved(), s.keeps(msg.subject)
	if reserved {
		s.raiseTTL(msg)
	}
	m := store.Message{Seq: s.stored.NextSeq(), Time: stored, Subject: msg.subject, Header: msg.header, Payload: msg.payload}
	var previous uint64 // the last message with the same subject
	if s.transforms.republish != nil || s.schedules.Len() > 0 {
		previous = s.stored.LastSeqOf(msg.subject)
	}
	if kept {
		s.stored.Append(stored, msg.subject, msg.header, msg.payload)
		s.usageChanged()
		for c := range s.consumers.candidates(msg.subject) {
			wake := c.MessageStored(m.Seq, msg.subject)
			if wake {
				c.wake()
			}
		}
		s.wakeReaders()
		if s.schedules.Has(previous) && !headers(msg.header).has(headerScheduler) {
			s.schedules.Remove(previous) // any message replaces a schedule
		}
		s.track(&m, reserved)
	} else {
		s.stored.Skip(m.Seq) // the publisher still gets a sequence
	}
	s.lastMsgID = id
	if id != "" && s.config.Duplicates > 0 {
		s.duplicates.Add(id, m.Seq, e.clock.Now, e.clock.Wall(), s.config.Storage == api.StorageMemory)
	}
	e.measure(s) // before the next message of any stream is checked, which can be the republished one
	if reserved && s.config.AllowRollup {
		s.rollUp(msg, m.Seq)
	}
	if kept && s.transforms.republish != nil && !s.isUnreadable() {
		s.republish(&m, previous, msg.republishes)
	}
	return m.Seq
}

// track sets the times at which a stored message expires, and at which it runs as a schedule.
// reserved is the result of hasReserved for its headers.
func (s *stream) track(m *store.Message, reserved bool) {
	e := s.engine
	if s.config.MaxAge > 0 { // the time of a copied message can be in the past or in the future
		s.wakeAt(min(e.clock.ToMonotonic(clock.After(m.Time, s.config.MaxAge)), e.clock.In(s.config.MaxAge)))
	}
	if reserved {
		s.trackTTL(m)
		s.trackSchedule(m)
		s.wakeAt(e.clock.ToMonotonic(min(s.ttls.First().At, s.schedules.First().At)))
	}
}

// restored stores the TTL or schedule of a message from a backup. Call it after the message was
// appended, and before serveStream.
func (s *stream) restored(m *store.Message) {
	if h := headers(m.Header); h.hasReserved() {
		s.trackTTL(m)
		s.trackSchedule(m)
		s.resumeSchedule(h)
	}
}

// keeps reports whether the stream stores a message with that subject. With retention "interest", a
// consumer must select it.
func (s *stream) keeps(subject []byte) bool {
	if s.config.Retention != api.RetentionInterest {
		return true
	}
	for c := range s.consumers.candidates(subject) {
		if c.Filter.Matches(subject) {
			return true
		}
	}
	return false
}

const (
	headerRollup  = "Nats-Rollup"
	rollupSubject = "sub"
	rollupAll     = "all"
)

// rollup returns rollupSubject or rollupAll. It returns "" if headerRollup is missing or invalid.
func (h headers) rollup() string {
	value := h.get(headerRollup)
	for _, valid := range []string{rollupSubject, rollupAll} {
		if bytes.EqualFold(value, []byte(valid)) {
			return valid
		}
	}
	return ""
}

// rollUp adds tasks that remove the earlier messages that the headers of a message select: those of the stream, of
// its subject, or of a schedule.
func (s *stream) rollUp(msg *newMessage, seq uint64) {
	h := headers(msg.header)
	purge := func(pattern []byte) { s.queue.Then(s.newPurge(purgeScope{pattern: string(pattern), end: seq}).task()) }
	if string(h.get(headerScheduleNext)) == schedulePurge && isLiteral(h.get(headerScheduler)) {
		purge(h.get(headerScheduler))
	}
	switch h.rollup() {
	case rollupAll:
		purge(nil)
	case rollupSubject:
		purge(msg.subject)
	}
}
