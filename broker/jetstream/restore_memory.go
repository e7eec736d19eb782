package jetstream

import "fmt"

// A small archive can describe consumers that need gigabytes. So a restore is refused if the consumers of all streams,
// with its own, do not fit into what is left of the limit for the index. Consumers that are served do not count
// otherwise: creating one needs a request, and they must not cause messages to be refused.

// consumersPerWork is the number of consumers whose memory is added up in one unit of work.
const consumersPerWork = 4

// draftMemory counts the memory of a draft apart from its messages and subjects, in bytes.
type draftMemory struct {
	engine *engine
	// own is in the totals of the index, so that restores at the same time share the limit.
	own int64
	// served is the memory for the consumers of all served streams. It is measured at the first call of check.
	served   int64
	measured bool
}

// check returns an error if there is not enough memory for further bytes.
func (m *draftMemory) check(bytes int64) error {
	e := m.engine
	if !m.measured {
		m.served, m.measured = e.memoryOfAllConsumers(), true
	}
	if e.usage.index+m.served+bytes > e.usageLimit.index {
		e.updateAllUsage()
	}
	if e.usage.index+m.served+bytes > e.usageLimit.index {
		return fmt.Errorf("not enough memory: the consumers and subjects of all streams would exceed the broker's memory budget of %d bytes", e.usageLimit.index)
	}
	return nil
}

// checkAgain is for the end of a restore. Other restores may have added consumers since the first check.
func (m *draftMemory) checkAgain() error {
	if m.own == 0 {
		return nil
	}
	m.measured = false
	return m.check(0)
}

// take counts further bytes, or returns an error.
func (m *draftMemory) take(bytes int64) error {
	if err := m.check(bytes); err != nil {
		return err
	}
	m.own += bytes
	m.engine.addUsage(byteUsage{index: bytes}, 1)
	return nil
}

func (m *draftMemory) release() {
	m.engine.addUsage(byteUsage{index: m.own}, -1)
	m.own = 0
}

// memoryOfAllConsumers returns the approximate memory for the consumers of all accounts, in bytes.
func (e *engine) memoryOfAllConsumers() (bytes int64) {
	visits := 0
	for _, account := range e.engines {
		for _, s := range account.streams {
			for _, c := range s.consumers.inOrder {
				bytes += c.Memory()
				visits += len(c.Filter) + len(c.Config.Metadata)
			}
			visits += 1 + len(s.consumers.inOrder)
		}
	}
	e.meter.Add(visits / consumersPerWork)
	return bytes
}
