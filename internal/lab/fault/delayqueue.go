package fault

//vigil:pure

import (
	"math/rand/v2"
	"slices"
	"time"
)

// maxDelayedBytes is the maximum number of bytes in a delayQueue. It is enough for a delay of 50 ms at
// 2 Gbit/s. Further frames are lost, as in a router with full buffers.
const maxDelayedBytes = 16 << 20

// delayQueue holds the frames of one direction of a delayed link, and decides when each one is sent. It
// does no I/O and reads no clock; the caller passes the time.
type delayQueue struct {
	random     *rand.Rand
	frames     []frame   // sorted by sendAt; frames with the same time keep their order
	bytes      int       // the sum of the frames' lengths
	lastSendAt time.Time // the latest sendAt of all frames that were added
}

// frame is a frame in a delayQueue.
type frame struct {
	sendAt time.Time
	data   []byte
}

// push adds a frame that arrived at the time now. im contains the delay and the jitter. push returns
// false if the queue is full: the frame is then lost. The caller must not change data afterwards.
func (q *delayQueue) push(now time.Time, data []byte, im Impairment) bool {
	if q.bytes+len(data) > maxDelayedBytes {
		return false
	}
	sendAt := now.Add(im.Delay)
	if im.Jitter > 0 {
		sendAt = sendAt.Add(time.Duration(q.random.Int64N(2*int64(im.Jitter)+1)) - im.Jitter)
	}
	if !im.Reorder && sendAt.Before(q.lastSendAt) {
		sendAt = q.lastSendAt
	}
	if sendAt.After(q.lastSendAt) {
		q.lastSendAt = sendAt
	}
	i := len(q.frames) // where to insert the frame
	for i > 0 && sendAt.Before(q.frames[i-1].sendAt) {
		i--
	}
	q.frames = slices.Insert(q.frames, i, frame{sendAt, data})
	q.bytes += len(data)
	return true
}

// popDue removes and returns the next frame that is due at the time now. It returns nil if there is
// none.
func (q *delayQueue) popDue(now time.Time) []byte {
	if len(q.frames) == 0 || q.frames[0].sendAt.After(now) {
		return nil
	}
	data := q.frames[0].data
	q.frames[0].data = nil // free its memory
	q.frames = q.frames[1:]
	q.bytes -= len(data)
	return data
}

// next returns when the next frame must be sent. ok is false if the queue is empty.
func (q *delayQueue) next() (at time.Time, ok bool) {
	if len(q.frames) == 0 {
		return time.Time{}, false
	}
	return q.frames[0].sendAt, true
}
