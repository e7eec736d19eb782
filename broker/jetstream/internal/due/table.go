package due

//vigil:pure

import (
	"encoding/binary"

	"vigil/broker/internal/shrink"
	"vigil/broker/internal/store"
)

// Table has one time on the wall clock for some messages of a stream, and finds the earliest one. It is stored like
// the state of a consumer, so a start does not have to read the messages. The zero value is empty, and cannot be changed.
type Table struct {
	heap   Heap
	stream *store.Stream
	name   string          // in the store; no real consumer has a name with *
	stored *store.Consumer // nil until there is something to store
	change []byte          // buffer, for reuse
}

// Len returns the number of messages with a time.
func (d *Table) Len() int { return d.heap.Len() }

// First returns the earliest time. Without one, its time is math.MaxInt64.
func (d *Table) First() Time { return d.heap.First() }

// Memory returns the approximate memory for all times, in bytes.
func (d *Table) Memory() int { return dueTimeMemory * d.Len() }

// Config returns the data from the last call of configure, or nil.
func (d *Table) Config() []byte {
	if d.stored == nil {
		return nil
	}
	return d.stored.Config()
}

// apply sets the time of a message. The time 0 removes it.
func (d *Table) apply(change Time) {
	h := &d.heap
	switch i, found := h.positions.Lookup(change.Seq); {
	case found && change.At == 0:
		h.remove(i)
	case found:
		h.list.Set(i, change)
		h.fix(i)
	case change.At != 0:
		if h.positions == nil {
			h.positions = new(shrink.Map[uint64, int])
		}
		h.Add(change)
	}
}

// dueTimeSize is the length of a stored due time. dueTimeMemory is its approximate memory. Both are
// in bytes.
const dueTimeSize, dueTimeMemory = 16, 60

func (d Time) append(b []byte) []byte {
	return binary.LittleEndian.AppendUint64(binary.LittleEndian.AppendUint64(b, d.Seq), uint64(d.At))
}

// Load returns the due times that a stream has stored under a name.
func Load(st *store.Stream, name string) *Table {
	d := &Table{stream: st, name: name, stored: st.Consumer(name)}
	if d.stored == nil {
		return d
	}
	state, changes := d.attach()
	for _, b := range append([][]byte{state}, changes...) {
		for ; len(b) >= dueTimeSize; b = b[dueTimeSize:] {
			d.apply(Time{binary.LittleEndian.Uint64(b), int64(binary.LittleEndian.Uint64(b[8:]))})
		}
	}
	return d
}

// attach makes the store ask for the due times from now on. It returns the stored data.
func (d *Table) attach() (state []byte, changes [][]byte) {
	state, changes = d.stored.Restore(func() []byte { return d.freeze().State().Join() })
	d.stored.SaveInSteps(d.freeze)
	return state, changes
}

// freeze returns all due times. The checkpoint's goroutine encodes them.
func (d *Table) freeze() store.Frozen {
	list := d.heap.list.Snapshot()
	return store.Frozen{State: func() (state store.Parts) {
		for i := range list.Len() {
			b := state.Tail()
			*b = list.At(i).append(*b)
		}
		return state
	}}
}

// Configure stores further data with the due times.
func (d *Table) Configure(config []byte) {
	created := d.stored == nil
	d.stored = d.stream.PutConsumer(d.name, config)
	if created {
		d.stream.RequireVersion3()
		d.attach()
	}
}

// Set adds or changes the due time of a message.
func (d *Table) Set(seq uint64, at int64) { d.save(Time{seq, max(at, 1)}) }

// Remove removes the due time of a message, if it has one.
func (d *Table) Remove(seq uint64) {
	if d.Has(seq) {
		d.save(Time{seq, 0})
	}
}

// Has reports whether a message has a time.
func (d *Table) Has(seq uint64) bool {
	if d.heap.list.Len() == 0 { // faster than the map, and each message causes calls
		return false
	}
	_, ok := d.heap.positions.Lookup(seq)
	return ok
}

// save applies a change and stages it. The change is not urgent: it is committed together with the
// message that has caused it.
func (d *Table) save(change Time) {
	if d.stored == nil {
		d.Configure(nil)
	}
	d.apply(change)
	d.change = change.append(d.change[:0])
	d.stream.AddChange(d.stored, d.change, false)
}

// Clear removes all due times.
func (d *Table) Clear() {
	d.stream.RemoveConsumer(d.name)
	d.heap, d.stored = Heap{}, nil
}
