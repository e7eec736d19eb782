package jetstream

import (
	"strconv"

	"vigil/broker/internal/store"
)

// checkedBatch describes the messages of an atomic batch that have passed the checks. They are not
// stored yet, but the checks of the following messages depend on them.
type checkedBatch struct {
	messages, bytes uint64
	ids             map[string]bool
	subjects        map[string]checkedSubject
}

type checkedSubject struct {
	last     *newMessage
	messages uint64
}

// lastBefore returns the last message of a subject that precedes msg, in its batch or in the stream.
// Only its header and payload are set.
func (s *stream) lastBefore(msg *newMessage, subject []byte) (store.Message, bool) {
	if msg.batch != nil {
		if last := msg.batch.subjects[string(subject)].last; last != nil {
			return store.Message{Header: last.header, Payload: last.payload}, true
		}
	}
	return s.stored.LastOf(subject)
}

// checkBatch returns an error if one of the messages of an atomic batch cannot be stored.
func (s *stream) checkBatch(messages []*newMessage) *apiError {
	b := &checkedBatch{ids: make(map[string]bool), subjects: make(map[string]checkedSubject)}
	for _, msg := range messages {
		msg.batch = b
		if err := b.checkExpected(msg, s.stored.State().Last); err != nil {
			return err
		}
		id, first, err := s.checkMessage(msg)
		if first > 0 || id != "" && b.ids[id] {
			return apiErrorf(400, 10201, "atomic publish batch contains duplicate message id")
		}
		if err != nil {
			return err
		}
		earlier := b.subjects[string(msg.subject)].messages
		switch rollup := headers(msg.header).rollup(); {
		case rollup == rollupSubject && earlier > 0, rollup == rollupAll && b.messages > 0:
			return apiErrorf(500, 10111, "batch rollup %s invalid", rollup)
		}
		b.ids[id], b.subjects[string(msg.subject)] = true, checkedSubject{msg, earlier + 1}
		b.messages, b.bytes = b.messages+1, b.bytes+uint64(s.sizeOf(msg))
		if err := s.checkBatchLimits(b, msg); err != nil {
			return err
		}
	}
	return nil
}

// checkExpected refuses the expectations of a message that earlier messages of its batch affect. last
// is the last sequence of the stream.
func (b *checkedBatch) checkExpected(msg *newMessage, last uint64) *apiError {
	h, errAffected := headers(msg.header), apiErrorf(400, 10164, "wrong last sequence")
	subject := msg.subject
	if h.has(expectedSubject) {
		subject = h.get(expectedSubject)
	}
	switch {
	case h.has(expectedLastMsgID):
		return apiErrorf(400, 10177, "atomic publish unsupported header used: %s", expectedLastMsgID)
	case h.has(expectedLastSeq) && b.messages > 0:
		if string(h.get(expectedLastSeq)) != strconv.FormatUint(last+b.messages, 10) {
			return errWrongLast(last + b.messages)
		}
		return errAffected
	case h.has(expectedSubjectSeq) && b.subjects[string(subject)].messages > 0:
		return errAffected
	}
	return nil
}

// checkBatchLimits returns an error if the checked messages together exceed a limit. msg is the last
// of them.
func (s *stream) checkBatchLimits(b *checkedBatch, msg *newMessage) *apiError {
	e, c, state := s.engine, &s.config, s.stored.State()
	limit := e.account.usageLimit()
	switch {
	case int64(b.bytes) > limit.forStorage(c.Storage)-e.accountUsage.forStorage(c.Storage):
		return errAccountLimit
	case c.Discard != discardNew:
		return nil
	case exceeds(int64(state.Messages+b.messages), c.MaxMsgs):
		return errMaxMessages
	case exceeds(int64(state.Bytes+b.bytes), c.MaxBytes):
		return errMaxBytes
	case c.DiscardNewPerSubject && !headers(msg.header).has(headerRollup):
		_, _, stored := s.stored.Extent(filter{string(msg.subject)})
		if exceeds(int64(stored+b.subjects[string(msg.subject)].messages), c.MaxMsgsPerSubject) {
			return errMaxPerSubject
		}
	}
	return nil
}
