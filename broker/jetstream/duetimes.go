package jetstream

//vigil:pure

import (
	"container/heap"
	"encoding/binary"
	"math"

	"vigil/broker/internal/store"
)

// dueTimes has a time for some messages of a stream, and finds the earliest one. It is stored like
// the state of a consumer, so a start does not have to read the messages.
type dueTimes struct {
	dueHeap
	stream *store.Stream
	name   string          // in the store; no real consumer has a name with *
	stored *store.Consumer // nil until there is something to store
	change []byte          // buffer, for reuse
}

// dueTime is a time on the wall clock for the message with a sequence. In a stored change, the time
// 0 removes the due time.
type dueTime struct {
	seq uint64
	at  int64
}

// dueTimeSize is the length of a stored due time. dueTimeMemory is its approximate memory. Both are
// in bytes.
const dueTimeSize, dueTimeMemory = 16, 60

func (d dueTime) append(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, d.seq), uint64(d.at))
}

// loadDueTimes loads the TTLs and schedules from the store.
func (s *stream) loadDueTimes() {
	s.ttls, s.schedules = newDueTimes(s.stored, ttlsName), newDueTimes(s.stored, schedulesName)
	if s.ttls.stored != nil {
		s.agedBefore, _ = binary.Uvarint(s.ttls.stored.Config())
	}
}

// newDueTimes returns the due times that a stream has stored under a name.
func newDueTimes(st *store.Stream, name string) *dueTimes {
	d := &dueTimes{stream: st, name: name, stored: st.Consumer(name)}
	if d.stored == nil {
		return d
	}
	state, changes := d.attach()
	for _, b := range append([][]byte{state}, changes...) {
		for ; len(b) >= dueTimeSize; b = b[dueTimeSize:] {
			d.apply(dueTime{binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:]))})
		}
	}
	return d
}

// attach makes the store ask for the due times from now on. It returns the stored data.
func (d *dueTimes) attach() (state []byte, changes [][]byte) {
	state, changes = d.stored.Restore(func() []byte { return d.freeze().State().Join() })
	d.stored.SaveInSteps(d.freeze)
	return state, changes
}

// freeze returns all due times. The checkpoint's goroutine encodes them.
func (d *dueTimes) freeze() store.Frozen {
	list := d.list.snapshot()
	return store.Frozen{State: func() (state store.Parts) {
		for i := range list.len() {
			b := state.Tail()
			*b = list.at(i).append(*b)
		}
		return state
	}}
}

// configure stores further data with the due times.
func (d *dueTimes) configure(config []byte) {
	created := d.stored == nil
	if d.stored = d.stream.PutConsumer(d.name, config); created {
		d.stream.RequireVersion3()
		d.attach()
	}
}

// set adds or changes the due time of a message.
func (d *dueTimes) set(seq uint64, at int64) { d.save(dueTime{seq, max(at, 1)}) }

// remove removes the due time of a message, if it has one.
func (d *dueTimes) remove(seq uint64) {
	if d.has(seq) {
		d.save(dueTime{seq, 0})
	}
}

func (d *dueTimes) has(seq uint64) bool {
	if d.list.len() == 0 { // faster than the map, and each message causes calls
		return false
	}
	_, ok := d.positions[seq]
	return ok
}

// save applies a change and stages it. The change is not urgent: it is committed together with the
// message that has caused it.
func (d *dueTimes) save(change dueTime) {
	if d.stored == nil {
		d.configure(nil)
	}
	d.apply(change)
	d.change = change.append(d.change[:0])
	d.stream.AddChange(d.stored, d.change, false)
}

// clear removes all due times.
func (d *dueTimes) clear() {
	d.stream.RemoveConsumer(d.name)
	d.dueHeap, d.stored = dueHeap{}, nil
}

// dueHeap is a heap with the earliest due time first. Equal times are in the order of their
// sequences.
type dueHeap struct {
	list      blockList[dueTime]
	positions map[uint64]int // in list, by sequence
}

// first returns the earliest due time. Without one, its time is math.MaxInt64.
func (h *dueHeap) first() dueTime {
	if h.list.len() == 0 {
		return dueTime{at: math.MaxInt64}
	}
	return h.list.at(0)
}

func (h *dueHeap) apply(change dueTime) {
	switch i, found := h.positions[change.seq]; {
	case found && change.at == 0:
		heap.Remove(h, i)
	case found:
		h.list.set(i, change)
		heap.Fix(h, i)
	case change.at != 0:
		h.Push(change) // heap.Push would allocate
		heap.Fix(h, h.list.len()-1)
	}
}

func (h *dueHeap) Len() int { return h.list.len() }

func (h *dueHeap) Less(i, j int) bool {
	a, b := h.list.at(i), h.list.at(j)
	return a.at < b.at || a.at == b.at && a.seq < b.seq
}

func (h *dueHeap) Swap(i, j int) {
	h.list.swap(i, j)
	h.positions[h.list.at(i).seq], h.positions[h.list.at(j).seq] = i, j
}

// Push implements heap.Interface.
func (h *dueHeap) Push(v any) {
	if h.positions == nil {
		h.positions = make(map[uint64]int)
	}
	h.positions[v.(dueTime).seq] = h.list.len()
	h.list.push(v.(dueTime))
}

// Pop implements heap.Interface. It returns nil, because no caller needs the element.
func (h *dueHeap) Pop() any {
	last := h.list.len() - 1
	delete(h.positions, h.list.at(last).seq)
	h.list.dropLast()
	return nil
}
