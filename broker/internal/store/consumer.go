package store

import "slices"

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
}

// PartSize is the number of elements for a call of Frozen.EncodePart.
const PartSize = blockSize

// SaveInSteps makes checkpoints call freeze instead of the function from Restore. It is for a state
// that can be large.
func (c *Consumer) SaveInSteps(freeze func() Frozen) { c.frozen = freeze }

// consumerSnapshot is a consumer in a stateSnapshot.
type consumerSnapshot struct {
	name    string
	config  []byte
	changes [][]byte
	Frozen
}

func (c *Consumer) freeze() consumerSnapshot {
	s := consumerSnapshot{name: c.name, config: c.config, changes: c.changes}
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

func (c *consumerSnapshot) encode() Parts {
	var head, changes encoder
	state := c.State()
	head.string(c.name)
	head.bytes(c.config)
	head.uvarint(uint64(state.size()))
	changes.uvarint(uint64(len(c.changes)))
	for _, change := range c.changes {
		changes.bytes(change)
	}
	return slices.Concat(Parts{head.b}, state, Parts{changes.b})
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
	st.changed = true
}
