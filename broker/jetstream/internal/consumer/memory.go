package consumer

//vigil:pure

import (
	"strings"

	"vigil/broker/internal/archive"
	"vigil/broker/jetstream/internal/api"
	"vigil/internal/subject"
)

// ConfigMemory returns the approximate memory for a consumer with this configuration and without messages, in bytes.
func ConfigMemory(c *api.ConsumerConfig) int64 {
	const elementMemory = 64 // for an element of a list or map, apart from its text
	n := MinMemory + len(c.Description) + len(c.DeliverSubject) + len(c.DeliverGroup) + len(c.SampleFrequency) + api.MetadataSize(c.Metadata) +
		elementMemory*(len(c.Metadata)+len(c.BackOff)+len(c.PriorityGroups))
	for _, pattern := range c.Filter() {
		n += len(pattern) + tokenMemory*min(1+strings.Count(pattern, "."), subject.MaxTreeTokens)
	}
	return int64(n)
}

const (
	// MinMemory is the approximate memory for a consumer without filters and messages, in bytes.
	MinMemory = 4 << 10
	// tokenMemory is the memory for a token of a filter in a [subject.Tree], in bytes, if no other filter shares it.
	tokenMemory = 320
)

// Memory returns the approximate memory for the consumer, in bytes.
func (c *State) Memory() int64 {
	return ConfigMemory(&c.Config) + archive.PendingMemory*int64(c.unacked.len()) + archive.SeqMemory*int64(len(c.selected)+c.exhausted.Len())
}
