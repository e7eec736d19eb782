package store

//vigil:pure

import (
	"iter"
	"maps"
	"slices"
)

// Consumer has the stored data of a consumer, or other data that belongs to a stream: a
// configuration, a saved state, and the changes since then. The store does not interpret them.
type Consumer struct {
	name    string
	config  []byte
	state   []byte
	changes [][]byte
	// snapshot returns the current state. Restore sets it. Until then, it is nil.
	snapshot func() []byte
	// frozen is the function from SaveInSteps, or nil.
	frozen func() Frozen
}

// Frozen is the state of a consumer at one moment. It is not encoded yet.
type Frozen struct {
	// The store calls EncodePart Steps times, with other work in between. A call should encode about
	// PartSize elements.
	Steps      int
	EncodePart func()
	// State returns the encoded state. The store calls it last, from another goroutine.
	State func() Parts
	// Produce replaces State for a state that is too large to be in memory at once. It may reuse one buffer of about
	// PartBytes. The store runs it for the size and for each copy, so it must yield the same bytes every time.
	Produce iter.Seq[[]byte]
}

// PartSize is the number of elements for a call of Frozen.EncodePart.
const PartSize = blockSize

// SaveInSteps makes checkpoints call freeze instead of the function from Restore. It is for a state
// that can be large. A checkpoint calls freeze at most once, after the previous state is encoded.
func (c *Consumer) SaveInSteps(freeze func() Frozen) { c.frozen = freeze }

// consumerSnapshot is a consumer in a stateSnapshot.
type consumerSnapshot struct {
	name    string
	config  []byte
	changes [][]byte
	Frozen
}

// frozenConsumers collects the consumers for the next snapshot of a stream. Thousands of consumers are
// too many for one step, so they are frozen before the snapshot. Between these two moments, each record for the
// journal also updates the frozen copy. The saved consumer is then the same as after a replay of these records.
type frozenConsumers struct {
	waiting []*Consumer // not frozen yet, and possibly removed
	byName  map[string]*consumerSnapshot
	parts   []*blockSnapshot // the calls of Frozen.EncodePart
}

// freezeConsumers freezes consumers until the budget is spent. It reports whether all are frozen.
func (st *Stream) freezeConsumers(budget Budget) (done bool) {
	if st.frozen == nil {
		waiting := slices.AppendSeq(make([]*Consumer, 0, len(st.consumers)), maps.Values(st.consumers))
		st.frozen = &frozenConsumers{waiting: waiting, byName: make(map[string]*consumerSnapshot)}
	}
	f := st.frozen
	for ; len(f.waiting) > 0 && !budget.Spent(); f.waiting = f.waiting[1:] {
		st.meter.Add(freezeWork)
		if c := f.waiting[0]; st.consumers[c.name] == c {
			f.add(c)
		}
	}
	return len(f.waiting) == 0
}

func (f *frozenConsumers) add(c *Consumer) {
	s := c.freeze()
	f.byName[c.name] = s
	for range s.Steps {
		f.parts = append(f.parts, &blockSnapshot{other: s.EncodePart})
	}
}

// get returns the frozen copy of a consumer, or nil. f can be nil.
func (f *frozenConsumers) get(name string) *consumerSnapshot {
	if f == nil {
		return nil
	}
	return f.byName[name]
}

func (c *Consumer) freeze() *consumerSnapshot {
	s := &consumerSnapshot{name: c.name, config: c.config, changes: slices.Clip(c.changes)} // addChange appends to c.changes and to s.changes
	if c.frozen != nil {
		s.Frozen = c.frozen()
		return s
	}
	state := c.state
	if c.snapshot != nil {
		state = c.snapshot()
	}
	s.State = func() Parts { return Parts{state} }
	return s
}

func (c *consumerSnapshot) encode(file *fileBody) {
	var head, changes encoder
	state := c.Produce
	if state == nil {
		state = slices.Values(c.State())
	}
	size := totalLen(state)
	head.string(c.name)
	head.bytes(c.config)
	head.uvarint(uint64(size))
	changes.uvarint(uint64(len(c.changes)))
	for _, change := range c.changes {
		changes.bytes(change)
	}
	file.add(head.b)
	file.addSeq(state, size)
	file.add(changes.b)
}

// Consumers returns the names of the stream's consumers, sorted.
func (st *Stream) Consumers() []string {
	names := make([]string, 0, len(st.consumers))
	for name := range st.consumers {
		names = append(names, name)
	}
	slices.Sort(names)
	return names
}

// Consumer returns the consumer with that name, or nil.
func (st *Stream) Consumer(name string) *Consumer { return st.consumers[name] }

// Config returns the configuration from the last call of [Stream.PutConsumer].
func (c *Consumer) Config() []byte { return c.config }

// Restore returns the last saved state, or nil, and the changes since then. After this call, the
// store calls snapshot to get the current state when it saves the stream. The result must include
// all changes that were passed to AddChange. If Restore is called again, it returns the result of the
// earlier snapshot.
func (c *Consumer) Restore(snapshot func() []byte) (state []byte, changes [][]byte) {
	state, changes = c.state, c.changes
	if c.snapshot != nil {
		state = c.snapshot()
	}
	c.state, c.changes, c.snapshot, c.frozen = nil, nil, snapshot, nil
	return state, changes
}

// PutConsumer creates a consumer, or changes the configuration of an existing one.
func (st *Stream) PutConsumer(name string, config []byte) *Consumer {
	c := st.putConsumer(name, slices.Clone(config))
	r := st.store.beginRecord(recordConsumer, st.id)
	r.string(name)
	r.bytes(config)
	st.store.endRecord(true)
	return c
}

// putConsumer does the same as PutConsumer, but writes no record to the journal. addChange and
// removeConsumer are similar.
func (st *Stream) putConsumer(name string, config []byte) *Consumer {
	c := st.consumers[name]
	if c == nil {
		c = &Consumer{name: name}
		st.consumers[name] = c
		if st.frozen != nil {
			st.frozen.add(c)
		}
	}
	if s := st.frozen.get(name); s != nil {
		s.config = config
	}
	c.config, st.changed = config, true
	return c
}

// AddChange stores a change of a consumer's state. If urgent is set, it should be committed now,
// see [Store.Urgent]. Otherwise, it can wait for the next commit.
func (st *Stream) AddChange(c *Consumer, change []byte, urgent bool) {
	st.addChange(c, change)
	r := st.store.beginRecord(recordConsumerChange, st.id)
	r.string(c.name)
	r.bytes(change)
	st.store.endRecord(urgent)
}

func (st *Stream) addChange(c *Consumer, change []byte) {
	st.changed = true
	if c.snapshot == nil { // snapshot, if set, returns a state that includes the change
		c.changes = append(c.changes, slices.Clone(change))
	}
	if s := st.frozen.get(c.name); s != nil {
		s.changes = append(s.changes, slices.Clone(change))
	}
}

// RemoveConsumer removes a consumer. It does nothing if the consumer does not exist.
func (st *Stream) RemoveConsumer(name string) {
	if st.consumers[name] != nil {
		st.removeConsumer(name)
		st.store.beginRecord(recordConsumerRemoved, st.id).string(name)
		st.store.endRecord(true)
	}
}

func (st *Stream) removeConsumer(name string) {
	delete(st.consumers, name)
	if st.frozen != nil {
		delete(st.frozen.byName, name)
	}
	st.changed = true
}
