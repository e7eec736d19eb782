package publisher

//vigil:pure

import (
	"maps"
	"slices"
)

// takeLost returns the messages without a receiver that are not sent again, for an event.
//
// A message with a sendNumber above finished is left for a later call. If the client closed now, it would count that
// message itself, and the message would be reported twice.
func (t *msgTracker) takeLost(finished int64) (lost []*trackedMsg) {
	var late []*trackedMsg
	for _, m := range t.unreported {
		if m.sendNumber > finished {
			late = append(late, m)
		} else {
			lost = append(lost, m)
		}
	}
	t.unreported = late
	slices.SortFunc(lost, byNumber)
	for _, m := range lost {
		t.bytes -= m.size()
	}
	return lost
}

// takeDelayed returns the messages that are sent again for a reason that was not reported for their subject. An event
// has only one error, so each reason gets its own group. The first message of a group has that error.
func (t *msgTracker) takeDelayed() [][]*trackedMsg {
	byReason := make(map[string][]*trackedMsg)
	for _, q := range t.retries {
		reason := q.reason()
		if reason == nil || reason.Error() == q.reported {
			continue
		}
		q.reported = reason.Error()
		group := byReason[q.reported]
		if q.trial != nil {
			group = append(group, q.trial)
		}
		byReason[q.reported] = append(group, q.messages...)
	}
	if len(byReason) == 0 {
		return nil
	}
	for _, group := range byReason {
		slices.SortFunc(group, byNumber)
	}
	return slices.SortedFunc(maps.Values(byReason), func(a, b []*trackedMsg) int { return byNumber(a[0], b[0]) })
}

// reason returns the error of the oldest message, for which the others wait. It is nil if they wait no longer.
func (q *retryQueue) reason() error {
	if q.sendsAll {
		return nil
	}
	oldest := q.trial
	if oldest == nil || len(q.messages) > 0 && q.messages[0].number < oldest.number {
		oldest = q.messages[0]
	}
	return oldest.err
}
