package jetstream

import (
	"fmt"
	"strings"

	"vigil/broker/internal/archive"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/subject"
)

// A small archive can describe consumers that need gigabytes. So a restore is refused if the consumers of all streams,
// with its own, do not fit into what is left of the limit for the index. Consumers that are served do not count
// otherwise: creating one needs a request, and they must not cause messages to be refused.

const (
	// consumerMemory is the approximate memory for a consumer without filters and messages, in bytes.
	consumerMemory = 4 << 10
	// tokenMemory is the memory for a token of a filter in a Tree, in bytes, if no other filter shares it.
	tokenMemory = 320
	// consumersPerWork is the number of consumers whose memory is added up in one unit of work.
	consumersPerWork = 4
)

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
				bytes += configMemory(&c.config) + archive.PendingMemory*int64(c.unacked.len()) + archive.SeqMemory*int64(len(c.selected)+c.exhausted.Len())
				visits += len(c.filter) + len(c.config.Metadata)
			}
			visits += 1 + len(s.consumers.inOrder)
		}
	}
	e.meter.Add(visits / consumersPerWork)
	return bytes
}

// configMemory returns the approximate memory for a consumer with this configuration and without messages, in bytes.
func configMemory(c *api.ConsumerConfig) int64 {
	const elementMemory = 64 // for an element of a list or map, apart from its text
	n := consumerMemory + len(c.Description) + len(c.DeliverSubject) + len(c.DeliverGroup) + len(c.SampleFrequency) + api.MetadataSize(c.Metadata) +
		elementMemory*(len(c.Metadata)+len(c.BackOff)+len(c.PriorityGroups))
	for _, pattern := range c.Filter() {
		n += len(pattern) + tokenMemory*min(1+strings.Count(pattern, "."), subject.MaxTreeTokens)
	}
	return int64(n)
}
