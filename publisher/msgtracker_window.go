package publisher

//vigil:pure

import "slices"

// maxInFlight limits the messages that wait for the answer of a stream. nats-server 2.11 buffers 10,000 messages for each
// stream, and refuses further ones. It would then store later messages before their second attempt.
const maxInFlight = 8192

// isWindowFull reports whether a new message to subj must wait until earlier ones have a result.
func (t *msgTracker) isWindowFull(subj string) bool {
	if t.retries[subj] != nil { // the message waits there
		return false
	}
	return len(t.held) > 0 || len(t.sent) >= maxInFlight && t.streams.holds(subj)
}

// hold adds messages to held.
func (t *msgTracker) hold(messages []*trackedMsg) {
	if len(messages) > 0 {
		t.held = append(t.held, messages...)
		slices.SortFunc(t.held, byNumber)
	}
}

func (t *msgTracker) isHeld(m *trackedMsg) bool {
	_, found := slices.BinarySearchFunc(t.held, m, byNumber)
	return found
}

// isHoldingUpTo reports whether held has a message with this number, or an older one.
func (t *msgTracker) isHoldingUpTo(number uint64) bool {
	return len(t.held) > 0 && t.held[0].number <= number
}

// release returns the oldest messages of held that fit into the window. The caller must send them.
func (t *msgTracker) release() (due []*trackedMsg) {
	n := 0
	for ; n < len(t.held) && len(t.sent) < maxInFlight; n++ {
		m := t.held[n]
		if q := t.retries[m.subject]; q != nil && q.trial != m && q.hasOlderThan(m) { // one has failed while m was held
			q.insert(m)
			continue
		}
		t.sent[m.number] = m
		due = append(due, m)
	}
	t.held = slices.Delete(t.held, 0, n)
	return due
}

// hasOlderThan reports whether m must wait for a message of q.
func (q *retryQueue) hasOlderThan(m *trackedMsg) bool {
	oldest := q.oldest()
	return oldest != nil && oldest.number < m.number
}

// oldest returns the oldest message without a result, or nil.
func (q *retryQueue) oldest() *trackedMsg {
	if len(q.messages) == 0 || q.trial != nil && q.trial.number < q.messages[0].number {
		return q.trial
	}
	return q.messages[0]
}

func (q *retryQueue) insert(m *trackedMsg) {
	i, _ := slices.BinarySearchFunc(q.messages, m, byNumber)
	q.messages = slices.Insert(q.messages, i, m)
}

// withinWindow returns the messages of a sorted list that may be sent at once on a new connection. The others stay in
// their retry queues.
func (t *msgTracker) withinWindow(messages []*trackedMsg) (due []*trackedMsg) {
	for i, m := range messages {
		isInFlight := t.sent[m.number] == m
		overtakes := t.isHoldingUpTo(m.number)
		if isInFlight || i < maxInFlight && !overtakes {
			due = append(due, m)
		}
	}
	return due
}
