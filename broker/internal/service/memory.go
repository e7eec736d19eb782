package service

// MemoryUser is a Participant that keeps much data in memory, in addition to the broker's memory budget.
type MemoryUser interface {
	// MaxMemory returns the memory that the participant may use, in bytes. math.MaxInt64 means no
	// limit. The broker calls it after Join, from any goroutine.
	MaxMemory() int64
}
