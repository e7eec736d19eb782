package faultproxy

//vigil:pure

import (
	"bytes"
	"slices"
	"time"
)

// maxWrite is the maximum number of bytes that next returns in one call.
const maxWrite = 32 << 10

// dataQueue has the data of one direction of a connection that was read, but not written yet. It decides
// when the data may be sent, according to the active faults. It does not read the clock: callers pass the
// time. The zero value is an empty queue.
type dataQueue struct {
	segments []segment
	size     int       // bytes in segments
	lastDue  time.Time // due time of the last segment
	nextSend time.Time // with a rate limit: when the next bytes may be sent
	ended    bool      // no more data will be added

	cutting bool  // close the connection after cutAt more bytes
	cutAt   int64 // at least 0
}

// segment is data that may be sent from the time due on.
type segment struct {
	data []byte
	due  time.Time
}

// step is the next thing to do with a dataQueue.
type step uint8

const (
	stepWait step = iota // wait for some time, or until something changes
	stepSend             // send data
	stepEnd              // all data was sent, and the stream has ended
	stepCut              // close the connection here
)

// put adds a copy of data, to be sent after delay.
func (q *dataQueue) put(now time.Time, data []byte, delay time.Duration) {
	if len(data) == 0 {
		return
	}
	due := now.Add(delay)
	if due.Before(q.lastDue) {
		due = q.lastDue // keep the order
	}
	q.lastDue = due
	q.segments = append(q.segments, segment{append([]byte(nil), data...), due})
	q.size += len(data)
}

// space returns how many bytes may be added.
func (q *dataQueue) space(f flow) int { return max(0, f.limit-q.size) }

// caughtUp reports whether all data that was due at the time t was sent. It returns false if the stream
// has ended.
func (q *dataQueue) caughtUp(t time.Time) bool {
	return !q.ended && (len(q.segments) == 0 || q.segments[0].due.After(t))
}

// contains reports whether the data of one put contains text.
func (q *dataQueue) contains(text string) bool {
	return slices.ContainsFunc(q.segments, func(s segment) bool { return bytes.Contains(s.data, []byte(text)) })
}

// cut makes next return stepCut after n more bytes.
func (q *dataQueue) cut(n int64) { q.cutting, q.cutAt = true, max(0, n) }

// next returns the next step and, for stepSend, the data to send. For stepWait, wait is the time until
// the next step. wait is 0 if the time is unknown, because the next step depends on new data or on the
// faults.
func (q *dataQueue) next(now time.Time, f flow) (do step, data []byte, wait time.Duration) {
	switch {
	case f.held:
		return stepWait, nil, 0
	case q.cutting && q.cutAt == 0:
		return stepCut, nil, 0
	case len(q.segments) == 0 && q.ended:
		return stepEnd, nil, 0
	case len(q.segments) == 0:
		return stepWait, nil, 0
	}
	first := &q.segments[0]
	if wait = first.due.Sub(now); wait > 0 {
		return stepWait, nil, wait
	}
	limit := maxWrite // for the number of bytes in this step
	if f.rate > 0 {
		if wait = q.nextSend.Sub(now); wait > 0 {
			return stepWait, nil, wait
		}
		limit = min(limit, max(1, f.rate/100)) // as many bytes as the rate allows in 10 ms
	}
	if q.cutting {
		limit = int(min(int64(limit), q.cutAt))
	}
	data = first.data[:min(limit, len(first.data))]
	if first.data = first.data[len(data):]; len(first.data) == 0 {
		q.segments = q.segments[1:]
	}
	q.size -= len(data)
	if q.cutting {
		q.cutAt -= int64(len(data))
	}
	if f.rate > 0 {
		q.nextSend = now.Add(time.Duration(len(data)) * time.Second / time.Duration(f.rate))
	}
	return stepSend, data, 0
}
