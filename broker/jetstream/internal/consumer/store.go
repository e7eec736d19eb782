package consumer

//vigil:pure

import "vigil/broker/internal/store"

// attach makes the store ask the consumer for its state from now on. It returns the stored data.
func (c *State) attach() (state []byte, changes [][]byte) {
	state, changes = c.stored.Restore(c.state)
	c.stored.SaveInSteps(c.freeze)
	return state, changes
}

// saveState stages the whole state of a consumer that was just added to the store. It replaces c.changes.
func (c *State) saveState() {
	for _, part := range c.stateParts() {
		if len(part) > 0 {
			c.env.Messages.AddChange(c.stored, part, true)
		}
	}
	c.changes, c.encodedSelected, c.recorded = c.changes[:0], encodedSelection{}, c.currentPosition()
}

// IsStored reports whether the consumer is on disk.
func (c *State) IsStored() bool { return c.stored != nil }

// AddToStore stages a new consumer with its whole state, unless it is only in memory. config is its encoded
// configuration.
func (c *State) AddToStore(config []byte) {
	if c.env.stores(&c.Config) {
		c.putState(config)
	}
}

func (c *State) putState(config []byte) {
	c.stored = c.env.Messages.PutConsumer(c.Name, config)
	c.attach()
	c.saveState()
}

// Load sets the state of a new consumer from the store.
func (c *State) Load(stored *store.Consumer) {
	c.stored = stored
	c.restore(c.attach())
}

// SaveConfig stages a changed configuration, unless the consumer is only in memory.
func (c *State) SaveConfig(config []byte) {
	if c.IsStored() {
		c.env.Messages.PutConsumer(c.Name, config)
	}
}

// Save stages the changes since its last call, unless the consumer is only in memory.
func (c *State) Save() {
	if c.IsStored() {
		c.recordPosition()
		c.changes = append(c.changes, c.delays...)
		if c.cleared {
			c.env.Messages.RemoveConsumer(c.Name)
			c.putState(c.stored.Config())
		}
		if len(c.changes) > 0 || c.urgent { // with urgent, earlier changes may still wait for a commit
			c.env.Messages.AddChange(c.stored, c.changes, c.urgent)
		}
	}
	c.dropCommittedSavepoints()
	c.changes, c.delays, c.urgent, c.cleared = c.changes[:0], c.delays[:0], false, false
}

// Detach must be called after the store has removed the consumer with its stream. Later changes are not saved.
func (c *State) Detach() { c.stored = nil }
