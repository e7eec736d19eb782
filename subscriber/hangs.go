package subscriber

import (
	"maps"
	"time"
)

// work identifies something that can hang. It has a count that changes when it advances. Reports
// compare these counts, so no message needs the clock.
type work struct {
	queue    *msgQueue
	receiver *receiver // handles a message; nil for the queue as a whole
	isRetry  bool      // the message that Durable repeats
}

// hangsSince returns the time of the first report that saw the oldest unfinished message.
func (s *Subscriber) hangsSince(now time.Time) time.Time {
	unfinished := make(map[work]int64)
	for _, sub := range s.allSubs() {
		if !sub.isAbandoned() {
			sub.queue.addUnfinished(unfinished, sub.opts.jobTimeout > 0)
		}
	}
	return s.stalls.Since(now, maps.All(unfinished))
}

// addUnfinished adds the unfinished work of the queue to counts. With JobTimeout, only overdue jobs count.
func (q *msgQueue) addUnfinished(counts map[work]int64, hasJobTimeout bool) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for r := range q.receivers {
		if r.block != nil && (!hasJobTimeout || r.timeout.isOverdue.Load()) {
			counts[work{queue: q, receiver: r}] = r.taken
		}
	}
	if hasJobTimeout || q.messages+q.busy == 0 {
		return
	}
	isDelayed := q.gate != nil && q.gate.delay != nil
	if !isDelayed { // there may be no loop
		counts[work{queue: q}] = q.counts.delivered
	}
	if q.gate != nil && q.gate.isRetriedAgain {
		counts[work{queue: q, isRetry: true}] = int64(q.gate.retried.Sequence())
	}
}
