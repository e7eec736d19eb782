package merge

//vigil:pure

import "time"

// heldQueue has the held messages in the order of their arrival. It reuses its memory. Messages are numbered from 1.
type heldQueue[M any] struct {
	memory      *Memory
	ring        []heldMessage[M] // its length is 0 or a power of two
	first, next uint64           // numbers of the oldest message, which is never removed, and of the next one
	byKey       map[Key]chain
}

type heldMessage[M any] struct {
	message   M
	key       Key
	at        time.Time // when it arrived
	size      int       // as counted in Memory
	nextEqual uint64    // number of the next message with this key, or 0
	isRemoved bool
}

// chain has the numbers of the oldest and the newest message with one key.
type chain struct{ first, last uint64 }

const (
	// heldOverhead is the memory that a held message needs in addition to its content.
	heldOverhead = 192
	// maxReused is the largest message whose memory stays in the ring for a later one.
	maxReused = 1024
	// maxIdleRing is the number of places that an empty ring may keep.
	maxIdleRing = 1024
)

func (q *heldQueue[M]) isEmpty() bool { return q.first == q.next }

func (q *heldQueue[M]) get(n uint64) *heldMessage[M] { return &q.ring[n&uint64(len(q.ring)-1)] }

// oldest returns the oldest message. The queue must not be empty.
func (q *heldQueue[M]) oldest() *heldMessage[M] { return q.get(q.first) }

// newestBefore returns when the newest message arrived that is older than t. There must be one.
func (q *heldQueue[M]) newestBefore(t time.Time) time.Time {
	for n := q.next - 1; ; n-- {
		if h := q.get(n); !h.isRemoved && h.at.Before(t) {
			return h.at
		}
	}
}

// add appends a message, and returns the place for its content. That may still have the value of an earlier message.
func (q *heldQueue[M]) add(key Key, size int, now time.Time) *M {
	if int(q.next-q.first) == len(q.ring) {
		q.grow()
	}
	n := q.next
	q.next++
	c, ok := q.byKey[key]
	if ok {
		q.get(c.last).nextEqual = n
	} else {
		c.first = n
	}
	q.byKey[key] = chain{c.first, n}
	h := q.get(n)
	h.key, h.at, h.size, h.nextEqual, h.isRemoved = key, now, size+heldOverhead, 0, false
	q.memory.held += h.size
	return &h.message
}

// grow doubles the ring.
func (q *heldQueue[M]) grow() {
	old := *q
	q.ring = make([]heldMessage[M], max(2*len(q.ring), 4))
	for n := q.first; n < q.next; n++ {
		*q.get(n) = *old.get(n)
	}
	if q.byKey == nil {
		q.byKey, q.first, q.next = make(map[Key]chain), 1, 1
	}
}

// remove removes the oldest message with this key, and returns when it arrived. To remove a newer one would change the
// order: of "on, off, on", the rest must be "off, on".
func (q *heldQueue[M]) remove(key Key) (arrived time.Time, ok bool) {
	if q.isEmpty() {
		return time.Time{}, false
	}
	c, ok := q.byKey[key]
	if !ok {
		return time.Time{}, false
	}
	h := q.get(c.first)
	if h.nextEqual == 0 {
		delete(q.byKey, key)
	} else {
		q.byKey[key] = chain{h.nextEqual, c.last}
	}
	h.isRemoved = true
	if content := h.size - heldOverhead; content > maxReused {
		var none M
		h.message, h.size = none, heldOverhead
		q.memory.held -= content
	}
	for ; !q.isEmpty() && q.oldest().isRemoved; q.first++ {
		q.memory.held -= q.oldest().size
	}
	return h.at, true
}

// shrink frees the memory that a burst has left.
func (q *heldQueue[M]) shrink() {
	if q.isEmpty() && len(q.ring) > maxIdleRing {
		q.clear()
	}
}

// clear removes all messages.
func (q *heldQueue[M]) clear() {
	for n := q.first; n < q.next; n++ {
		q.memory.held -= q.get(n).size
	}
	*q = heldQueue[M]{memory: q.memory}
}
