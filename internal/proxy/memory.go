package proxy

import (
	"errors"
	"sync/atomic"
)

// The limits for all sessions together. No session waits for memory, because a client that hangs could keep it.
const (
	// maxBuffers limits the growth of the relays' buffers. At this limit, a relay continues with the buffer that it has.
	maxBuffers = 32 << 20
	// lineReserve is how far buffers may exceed maxBuffers for control lines, which must be read whole. A line that
	// needs more ends its session.
	lineReserve = 32 << 20
	// maxSpools limits the data for paused servers. Further messages are lost, and count as unconfirmed.
	maxSpools = 64 << 20
)

// errNoMemory is not a refusal, because nats.go does not reconnect after an -ERR that it does not know.
var errNoMemory = errors.New("the proxy is at its memory limit: too many long control lines are incomplete at the same time")

// budget is the memory that the sessions share for one purpose.
type budget struct {
	limit, reserve int64
	used           atomic.Int64
}

// take takes n bytes. It returns false if they are not free.
func (b *budget) take(n int) bool { return b.takeUpTo(n, b.limit) }

// borrow is take, but may use the reserve.
func (b *budget) borrow(n int) bool { return b.takeUpTo(n, b.limit+b.reserve) }

func (b *budget) takeUpTo(n int, limit int64) bool {
	for {
		used := b.used.Load()
		if used+int64(n) > limit {
			return false
		}
		if b.used.CompareAndSwap(used, used+int64(n)) {
			return true
		}
	}
}

func (b *budget) usesReserve() bool { return b.used.Load() > b.limit }

func (b *budget) free(n int) { b.used.Add(-int64(n)) }
