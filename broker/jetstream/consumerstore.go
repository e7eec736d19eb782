package jetstream

//vigil:pure

import "vigil/broker/internal/store"

// attach makes the store ask the consumer for its state from now on. It returns the stored data.
func (c *consumer) attach() (state []byte, changes [][]byte) {
	state, changes = c.stored.Restore(c.state)
	c.stored.SaveInSteps(c.freeze)
	return state, changes
}

// saveState stages the whole state of a consumer that was just added to the store. It replaces c.changes.
func (c *consumer) saveState() {
	for _, part := range c.stateParts() {
		if len(part) > 0 {
			c.env.messages.AddChange(c.stored, part, true)
		}
	}
	c.changes, c.encodedSelected, c.recorded = c.changes[:0], encodedSelection{}, c.position()
}

// isStored reports whether the consumer is on disk.
func (c *consumer) isStored() bool { return c.stored != nil }

// addToStore stages a new consumer with its whole state, unless it is only in memory. config is its encoded
// configuration.
func (c *consumer) addToStore(config []byte) {
	if c.env.stores(&c.config) {
		c.putState(config)
	}
}

func (c *consumer) putState(config []byte) {
	c.stored = c.env.messages.PutConsumer(c.name, config)
	c.attach()
	c.saveState()
}

// load sets the state of a new consumer from the store.
func (c *consumer) load(stored *store.Consumer) {
	c.stored = stored
	c.restore(c.attach())
}

// saveConfig stages a changed configuration, unless the consumer is only in memory.
func (c *consumer) saveConfig(config []byte) {
	if c.isStored() {
		c.env.messages.PutConsumer(c.name, config)
	}
}

// save stages the changes since its last call, unless the consumer is only in memory.
func (c *consumer) save() {
	if c.isStored() {
		c.recordPosition()
		c.changes = append(c.changes, c.delays...)
		if c.cleared {
			c.env.messages.RemoveConsumer(c.name)
			c.putState(c.stored.Config())
		}
		if len(c.changes) > 0 || c.urgent { // with urgent, earlier changes may still wait for a commit
			c.env.messages.AddChange(c.stored, c.changes, c.urgent)
		}
	}
	c.changes, c.delays, c.urgent, c.cleared = c.changes[:0], c.delays[:0], false, false
}

// detach must be called after the store has removed the consumer with its stream. Later changes are not saved.
func (c *consumer) detach() { c.stored = nil }
