package publisher

//vigil:pure

import "slices"

// This file has the window: the limit on the messages that wait for the answer of a stream.

// maxInFlight limits the messages that wait for the answer of a stream. nats-server 2.11 buffers 10,000 messages for each
// stream, and refuses further ones. It would then store later messages before their second attempt.
const maxInFlight = 8192

// isWindowFull reports whether a new message to subj must wait until earlier ones have a result.
func (t *msgTracker) isWindowFull(subj string) bool {
	if t.retries[subj] != nil { // the message waits there
		return false
	}
	return len(t.held) > 0 || t.inFlight() >= maxInFlight && t.streams.holds(subj)
}

// inFlight returns the number of messages in the window. Messages for plain subscribers would fill it, because they wait
// for all of streamTimeout.
func (t *msgTracker) inFlight() int { return len(t.sent) - len(t.plain) }

// hold adds messages to held.
func (t *msgTracker) hold(messages []*trackedMsg) {
	if len(messages) > 0 {
		t.held = append(t.held, messages...)
		slices.SortFunc(t.held, byNumber)
	}
}

// release returns the oldest messages of held that fit into the window. The caller must send them.
func (t *msgTracker) release() (due []*trackedMsg) {
	n := 0
	for ; n < len(t.held) && t.inFlight() < maxInFlight; n++ {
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

func (t *msgTracker) isHeld(m *trackedMsg) bool {
	_, found := slices.BinarySearchFunc(t.held, m, byNumber)
	return found
}

// isHoldingUpTo reports whether held has a message with this number, or an older one.
func (t *msgTracker) isHoldingUpTo(number uint64) bool {
	return len(t.held) > 0 && t.held[0].number <= number
}
