package jetstream

//vigil:pure

import (
	"encoding/binary"

	"vigil/broker/internal/store"
)

// dueTimes has one time on the wall clock for some messages of a stream, and finds the earliest one. It is stored like
// the state of a consumer, so a start does not have to read the messages. The zero value is empty, and cannot be changed.
type dueTimes struct {
	heap   dueHeap
	stream *store.Stream
	name   string          // in the store; no real consumer has a name with *
	stored *store.Consumer // nil until there is something to store
	change []byte          // buffer, for reuse
}

// Len returns the number of messages with a time.
func (d *dueTimes) Len() int { return d.heap.Len() }

// first returns the earliest time. Without one, its time is math.MaxInt64.
func (d *dueTimes) first() dueTime { return d.heap.first() }

// memory returns the approximate memory for all times, in bytes.
func (d *dueTimes) memory() int { return dueTimeMemory * d.Len() }

// config returns the data from the last call of configure, or nil.
func (d *dueTimes) config() []byte {
	if d.stored == nil {
		return nil
	}
	return d.stored.Config()
}

// apply sets the time of a message. The time 0 removes it.
func (d *dueTimes) apply(change dueTime) {
	h := &d.heap
	switch i, found := h.positions[change.seq]; {
	case found && change.at == 0:
		h.remove(i)
	case found:
		h.list.set(i, change)
		h.fix(i)
	case change.at != 0:
		if h.positions == nil {
			h.positions = make(map[uint64]int)
		}
		h.add(change)
	}
}

// dueTimeSize is the length of a stored due time. dueTimeMemory is its approximate memory. Both are
// in bytes.
const dueTimeSize, dueTimeMemory = 16, 60

func (d dueTime) append(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, d.seq), uint64(d.at))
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
	list := d.heap.list.snapshot()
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
	d.stored = d.stream.PutConsumer(d.name, config)
	if created {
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

// has reports whether a message has a time.
func (d *dueTimes) has(seq uint64) bool {
	if d.heap.list.len() == 0 { // faster than the map, and each message causes calls
		return false
	}
	_, ok := d.heap.positions[seq]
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
	d.heap, d.stored = dueHeap{}, nil
}
