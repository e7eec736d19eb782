package msgids

//vigil:pure

import (
	"sort"

	"vigil/broker/jetstream/internal/seqs"
	"vigil/internal/protocol/wire"
)

// queue has IDs and their arrivals, the oldest at position 0. A generated ID needs 28 bytes, and no pointer. The lists are
// separate because the allocator would round up a block of both.
type queue struct {
	keys   seqs.List[key]
	stamps seqs.List[stamp]
	bases  seqs.List[base]
	texts  seqs.List[string] // the IDs that are not packed
	// first and firstText are the numbers of the first elements of keys and texts. firstText wraps around.
	first     int64
	firstText uint32
	textBytes int // total length of texts
}

// key is a packed ID. For any other ID, it has isText and the number of the text.
type key = wire.PackedID

// isText is the second element of a key. A packed ID has only 28 bits there.
const isText = 1 << 31

// arrival has the sequence of an ID's message, and the time at which it arrived.
type arrival struct {
	seq          uint64
	received     int64 // on the monotonic clock
	receivedWall int64 // on the wall clock, which is stored: the monotonic clock changes with a restart
}

// stamp is a short form of an arrival. seq and clockOffset are added to those of its base.
type stamp struct {
	received         int64
	seq, clockOffset int32
}

// base applies to the stamps from the number first to the next base. Most queues need only one.
type base struct {
	first       int64
	seq         uint64
	clockOffset int64
}

// stampOf returns the stamp for an arrival. fits is false if the arrival needs another base.
func (b base) stampOf(a arrival) (s stamp, fits bool) {
	s = stamp{a.received, int32(a.seq - b.seq), int32(a.receivedWall - a.received - b.clockOffset)}
	return s, b.arrivalOf(s) == a
}

func (b base) arrivalOf(s stamp) arrival {
	return arrival{b.seq + uint64(s.seq), s.received, s.received + b.clockOffset + int64(s.clockOffset)}
}

func (q *queue) len() int { return q.keys.Len() }

func (q *queue) push(id *parsedID, a arrival) {
	s, fits := stamp{}, false
	if n := q.bases.Len(); n > 0 {
		s, fits = q.bases.At(n - 1).stampOf(a)
	}
	if !fits {
		q.bases.Push(base{q.first + int64(q.len()), a.seq, a.receivedWall - a.received})
		s = stamp{received: a.received}
	}
	q.stamps.Push(s)
	if id.isPacked {
		q.keys.Push(id.packed)
		return
	}
	q.keys.Push(key{q.firstText + uint32(q.texts.Len()), isText})
	q.texts.Push(string(id.text))
	q.textBytes += len(id.text)
}

func (q *queue) dropFirst() {
	if text, ok := q.textOf(q.keys.At(0)); ok {
		q.textBytes -= len(text)
		q.texts.DropFirst()
		q.firstText++
	}
	q.keys.DropFirst()
	q.stamps.DropFirst()
	q.first++
	if q.len() == 0 || q.bases.Len() > 1 && q.bases.At(1).first == q.first {
		q.bases.DropFirst()
	}
}

// textOf returns the ID of a key. ok is false for a packed ID.
func (q *queue) textOf(k key) (text string, ok bool) {
	if k[1] != isText {
		return "", false
	}
	return q.texts.At(int(k[0] - q.firstText)), true
}

// has reports whether id is at a position.
func (q *queue) has(at int, id *parsedID) bool {
	k := q.keys.At(at)
	if text, ok := q.textOf(k); ok {
		return text == string(id.text)
	}
	return id.isPacked && k == id.packed
}

func (q *queue) appendID(b []byte, at int) []byte {
	k := q.keys.At(at)
	if text, ok := q.textOf(k); ok {
		return append(b, text...)
	}
	return k.AppendText(b)
}

func (q *queue) received(at int) int64 { return q.stamps.At(at).received }

func (q *queue) arrival(at int) arrival {
	i := sort.Search(q.bases.Len()-1, func(i int) bool { return q.bases.At(i+1).first > q.first+int64(at) })
	return q.bases.At(i).arrivalOf(q.stamps.At(at))
}

// idBytes returns the total length of all IDs.
func (q *queue) idBytes() int {
	return q.textBytes + (q.len()-q.texts.Len())*len(wire.GeneratedIDForm)
}

// snapshot returns a queue that later changes do not affect. Any goroutine may read it.
func (q *queue) snapshot() queue {
	s := *q
	s.keys, s.stamps, s.bases, s.texts = q.keys.Snapshot(), q.stamps.Snapshot(), q.bases.Snapshot(), q.texts.Snapshot()
	return s
}
