package publisher

//vigil:pure

import (
	"iter"
	"slices"
	"time"
)

// A server confirms a message before its stream has stored it, and may fail in between. The client then sends only the
// later, unconfirmed messages again. The methods in this file put the earlier ones in front of them.

// takeUnanswered returns the messages for streams that must be sent before the client's queue, in order. The caller must
// put them at the front of that queue, so they get the numbers after finished.
func (t *msgTracker) takeUnanswered(finished int64) (first []*trackedMsg) {
	var newest uint64 // of those that the client will not send by itself
	for m := range t.pending() {
		isInPublish := m.sendNumber == 0 && t.sent[m.number] == m // it waits for space, and may still fail
		if isInPublish || t.isHeld(m) || !t.streams.holds(m.subject) {
			continue
		}
		first = append(first, m)
		if m.sendNumber <= finished {
			newest = max(newest, m.number)
		}
	}
	// After a retry, the client's queue can have a copy of an older message. The stream drops that copy.
	first = slices.DeleteFunc(first, func(m *trackedMsg) bool { return m.number > newest })
	slices.SortFunc(first, byNumber)
	first = t.withinWindow(first)

	t.shiftSendNumbers(finished, int64(len(first)))
	for i, m := range first {
		m.sendNumber = finished + int64(i) + 1
		m.barrier, m.confirmedAt = 0, time.Time{}
		t.sent[m.number] = m
	}
	for subj, q := range t.retries {
		waiting := len(q.messages)
		q.messages = slices.DeleteFunc(q.messages, func(m *trackedMsg) bool { return t.sent[m.number] == m })
		if len(q.messages) < waiting { // the rest follows through the window
			q.trial, q.sendsAll = nil, true
		}
		if len(q.messages) == 0 && t.streams.holds(subj) {
			delete(t.retries, subj)
		}
	}
	return first
}

// pending returns the messages without a result, in no order.
func (t *msgTracker) pending() iter.Seq[*trackedMsg] {
	return func(yield func(*trackedMsg) bool) {
		for _, m := range t.sent {
			if !yield(m) {
				return
			}
		}
		for _, m := range t.held {
			if !yield(m) {
				return
			}
		}
		for _, q := range t.retries {
			for _, m := range q.messages {
				if !yield(m) {
					return
				}
			}
		}
	}
}

// shiftSendNumbers frees the n numbers after finished.
func (t *msgTracker) shiftSendNumbers(finished, n int64) {
	shift := func(number *int64) {
		if *number > finished {
			*number += n
		}
	}
	for m := range t.pending() {
		shift(&m.sendNumber)
	}
	for _, m := range t.unreported {
		shift(&m.sendNumber)
	}
	for _, q := range t.retries {
		shift(&q.maxSendNumber)
	}
	shift(&t.maxAnswered)
}

// recordLosses is called before expire, with the client's count of lost connections. After a loss, the streams get their
// whole time again: their server may only have paused.
func (t *msgTracker) recordLosses(losses int64) {
	if losses == t.losses {
		return
	}
	t.losses = losses
	for _, m := range t.sent {
		m.confirmedAt = time.Time{}
	}
}
