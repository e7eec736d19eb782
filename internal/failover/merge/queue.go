package merge

//vigil:pure

import "time"

// queue has messages in the order of their arrival, and finds them by key. It reuses its memory. Copies nearly always
// arrive in the same order as their originals, so entries get into the map only when a key is not that of the oldest.
type queue[V any] struct {
	bytes       *int       // the sum of the sizes, or nil if it is not needed
	ring        []entry[V] // its length is 0 or a power of two
	first, next uint64     // numbers of the oldest entry, which is never removed, and of the next one
	indexed     uint64     // the entries before this number are in byKey
	byKey       map[Key]chain
}

type entry[V any] struct {
	key       Key
	at        time.Time // when it arrived
	nextEqual uint64    // number of the next entry with this key, or 0
	size      int32
	isRemoved bool
	value     V
}

// chain has the numbers of the oldest and the newest entry with one key.
type chain struct{ first, last uint64 }

const (
	heldOverhead = 192  // the memory that a held message needs in addition to its content
	maxReused    = 1280 // the largest size whose memory stays in the ring for a later message
	maxIdleRing  = 1024 // the number of places that an empty ring may keep
)

func (q *queue[V]) len() int               { return int(q.next - q.first) }
func (q *queue[V]) get(n uint64) *entry[V] { return &q.ring[n&uint64(len(q.ring)-1)] }
func (q *queue[V]) oldest() *entry[V]      { return q.get(q.first) }

// hasBefore reports whether an entry has arrived before t.
func (q *queue[V]) hasBefore(t time.Time) bool { return q.len() > 0 && q.oldest().at.Before(t) }

// newestBefore returns the newest entry that has arrived before t, or nil, and its number.
func (q *queue[V]) newestBefore(t time.Time) (*entry[V], uint64) {
	for n := q.next - 1; q.hasBefore(t); n-- {
		if e := q.get(n); !e.isRemoved && e.at.Before(t) {
			return e, n
		}
	}
	return nil, 0
}

// add appends an entry, and returns the place for its value. That may still have the value of an earlier entry.
func (q *queue[V]) add(key Key, size int, now time.Time) *V {
	if q.len() == len(q.ring) {
		old := *q
		q.ring = make([]entry[V], max(2*len(q.ring), 4))
		for n := q.first; n < q.next; n++ {
			*q.get(n) = *old.get(n)
		}
	}
	e := q.get(q.next)
	q.next++
	e.key, e.at, e.nextEqual, e.isRemoved = key, now, 0, false
	q.resize(e, size)
	return &e.value
}

func (q *queue[V]) resize(e *entry[V], size int) {
	if q.bytes != nil {
		*q.bytes += size - int(e.size)
		e.size = int32(size)
	}
}

// find returns the entries with a key.
func (q *queue[V]) find(key Key) (c chain, ok bool) {
	for q.indexed = max(q.indexed, q.first); q.indexed < q.next; q.indexed++ {
		if q.byKey == nil {
			q.byKey = make(map[Key]chain)
		}
		n := q.indexed
		if c, ok = q.byKey[q.get(n).key]; ok {
			q.get(c.last).nextEqual = n
		} else {
			c.first = n
		}
		q.byKey[q.get(n).key] = chain{c.first, n}
	}
	c, ok = q.byKey[key]
	return c, ok
}

func (q *queue[V]) has(key Key) bool {
	_, ok := q.find(key)
	return ok
}

// count returns the number of entries with a key. It visits each of them.
func (q *queue[V]) count(key Key) int {
	c, ok := q.find(key)
	if !ok {
		return 0
	}
	count := 1
	for n := c.first; n != c.last; n = q.get(n).nextEqual {
		count++
	}
	return count
}

// take removes the oldest entry with a key. It returns that entry, which is valid until the next add, or nil. To remove
// a newer one would change the order: of "on, off, on", the rest must be "off, on".
func (q *queue[V]) take(key Key) (e *entry[V], n uint64) {
	if q.len() == 0 {
		return nil, 0
	}
	if n = q.first; n < q.indexed || q.oldest().key != key {
		c, ok := q.byKey[key]
		if !ok { // only then: an index that grew with each take would never end
			c, ok = q.find(key)
		}
		switch n = c.first; {
		case !ok:
			return nil, 0
		case n == c.last:
			delete(q.byKey, key)
		default:
			q.byKey[key] = chain{q.get(n).nextEqual, c.last}
		}
	}
	e = q.get(n)
	e.isRemoved = true
	if e.size > maxReused {
		e.value = *new(V)
		q.resize(e, heldOverhead)
	}
	for ; q.len() > 0 && q.oldest().isRemoved; q.first++ {
		q.resize(q.oldest(), 0)
	}
	return e, n
}

// shrink frees the memory that a burst has left.
func (q *queue[V]) shrink() {
	if q.len() == 0 && len(q.ring) > maxIdleRing {
		q.ring, q.byKey = nil, nil
	}
}
