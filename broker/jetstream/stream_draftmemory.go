package jetstream

import "fmt"

// A small archive can describe consumers that need gigabytes. So a restore is refused if the consumers of all streams,
// with its own, do not fit into what is left of the limit for the index. Consumers that are served do not count
// otherwise: creating one needs a request, and they must not cause messages to be refused.

// consumersPerWork is the number of consumers whose memory is added up in one unit of work.
const consumersPerWork = 4

// draftMemory counts the memory of a draft apart from its messages and subjects, in bytes.
type draftMemory struct {
	usage *accountUsage
	// measureServed returns the memory for the consumers of all served streams.
	measureServed func() int64
	// own is in the totals of the index, so that restores at the same time share the limit.
	own int64
	// served is the result of measureServed. It is valid if measured is set.
	served   int64
	measured bool
}

// check returns an error if there is not enough memory for further bytes.
func (m *draftMemory) check(bytes int64) error {
	if !m.measured {
		m.served, m.measured = m.measureServed(), true
	}
	all := m.usage.all
	fits := func() bool { return all.used.index+m.served+bytes <= all.limit.index }
	if !fits() {
		m.usage.correct()
	}
	if !fits() {
		return fmt.Errorf("not enough memory: the consumers and subjects of all streams would exceed the broker's memory budget of %d bytes", all.limit.index)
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
	m.usage.add(byteUsage{index: bytes}, 1)
	return nil
}

func (m *draftMemory) release() {
	m.usage.add(byteUsage{index: m.own}, -1)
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
