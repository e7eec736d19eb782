package jetstream

import "math"

// diskMemory is the approximate memory that streams on disk need whatever their size, in bytes. It is for the messages
// in the journal, the caches of the store, and the changes that wait for a commit.
const diskMemory = maxJournal + 32<<20 + defaultMaxStaged

// MaxMemory implements [service.MemoryUser].
func (s *streamService) MaxMemory() int64 {
	limit := s.usageLimit()
	if max(limit.memory, limit.index) > math.MaxInt64/4 { // the sum could overflow
		return math.MaxInt64
	}
	if s.cfg.Dir == "" {
		return limit.memory + limit.index
	}
	return limit.memory + limit.index + diskMemory
}
