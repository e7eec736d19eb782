package jetstream

import (
	"cmp"
	"encoding/binary"
	"slices"

	"vigil/broker/internal/store"
)

const headerMsgID = "Nats-Msg-Id"

// duplicates has the message IDs that a stream has received within its duplicate window. An ID
// stays for that time even if its message is removed or the broker is restarted.
type duplicates struct {
	// seqs has the sequence of the message for each ID.
	seqs map[string]uint64
	// order has the IDs in the order in which they arrived, so the first one expires first. The
	// elements before index first have expired.
	order   []receivedID
	first   int
	idBytes int // total length of all IDs

	stream *store.Stream
	stored *store.Consumer // see duplicatesName; nil if the stream is in memory, or has no IDs yet
}

// receivedID is a message ID, with the sequence of its message and the time at which it arrived.
type receivedID struct {
	id           string
	seq          uint64
	received     int64 // on the monotonic clock
	receivedWall int64 // on the wall clock, which is stored: the monotonic clock changes with a restart
}

// The store can keep data for a stream only as the state of a consumer. So the IDs are stored as
// the state of a consumer with the name duplicatesName, which no real consumer can have.
const duplicatesName = "*"

// newDuplicates returns the message IDs of a stream, with those from the store. volatile is set for
// a stream in memory, whose IDs are not stored. clockOffset is the wall clock minus the monotonic
// clock.
func newDuplicates(st *store.Stream, volatile bool, now, clockOffset int64) *duplicates {
	d := &duplicates{seqs: make(map[string]uint64), stream: st}
	if volatile {
		return d
	}
	if d.stored = st.Consumer(duplicatesName); d.stored == nil {
		return d // add creates it
	}
	state, changes := d.stored.Restore(d.state)
	for _, b := range append([][]byte{state}, changes...) {
		for n := varintReader(b); len(n) > 0; {
			seq, receivedWall := n.next(), int64(n.next())
			size := min(n.next(), uint64(len(n)))
			// If the time is in the future, the wall clock was wrong. The window of the ID then
			// starts now.
			d.remember(string(n[:size]), seq, min(receivedWall-clockOffset, now), receivedWall)
			n = n[size:]
		}
	}
	// If the wall clock was set back, the IDs are not in the order of their times.
	slices.SortFunc(d.order, func(a, b receivedID) int { return cmp.Compare(a.received, b.received) })
	return d
}

// state returns all IDs, encoded for the store.
func (d *duplicates) state() (b []byte) {
	for _, s := range d.order[d.first:] {
		b = s.append(b)
	}
	return b
}

func (s *receivedID) append(b []byte) []byte {
	for _, n := range []uint64{s.seq, uint64(s.receivedWall), uint64(len(s.id))} {
		b = binary.AppendUvarint(b, n)
	}
	return append(b, s.id...)
}

// add adds the ID of a message that was stored. now is on the monotonic clock, wall on the wall
// clock. volatile is set for a stream in memory.
func (d *duplicates) add(id string, seq uint64, now, wall int64, volatile bool) {
	d.remember(id, seq, now, wall)
	if volatile {
		return
	}
	if d.stored == nil {
		d.stored = d.stream.PutConsumer(duplicatesName, nil)
		d.stored.Restore(d.state)
	}
	d.stream.AddChange(d.stored, d.order[len(d.order)-1].append(nil), false)
}

// idMemory is the approximate memory for an ID in addition to its text, in bytes.
const idMemory = 100

// memory returns the approximate memory for all IDs, in bytes.
func (d *duplicates) memory() int { return d.idBytes + idMemory*(len(d.order)-d.first) }

// remember does the same as add, but does not change the store.
func (d *duplicates) remember(id string, seq uint64, received, receivedWall int64) {
	d.idBytes += len(id)
	d.seqs[id] = max(d.seqs[id], seq) // of two messages with the same ID, newDuplicates can add the older one last
	d.order = append(d.order, receivedID{id, seq, received, receivedWall})
}

// idOf returns the ID of the message with the sequence seq, or "" if it has none.
func (d *duplicates) idOf(seq uint64) string {
	for _, s := range d.order[d.first:] {
		if s.seq == seq {
			return s.id
		}
	}
	return ""
}

// forget removes the IDs that arrived before a time on the monotonic clock.
func (d *duplicates) forget(before int64) {
	for d.first < len(d.order) && d.order[d.first].received < before {
		if old := d.order[d.first]; d.seqs[old.id] == old.seq { // no later message has the same ID
			delete(d.seqs, old.id)
		}
		d.idBytes -= len(d.order[d.first].id)
		d.order[d.first] = receivedID{}
		d.first++
	}
	if d.first > len(d.order)/2 {
		d.order = append([]receivedID(nil), d.order[d.first:]...)
		d.first = 0
	}
}
