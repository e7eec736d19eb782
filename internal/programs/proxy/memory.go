package proxy

import "sync/atomic"

// The limits for all sessions together. No session waits for memory, because a client that hangs could keep it.
const (
	// maxBuffers limits the growth of the relays' buffers. At this limit, a relay continues with the buffer that it has.
	maxBuffers = 32 << 20
	// maxSpools limits the data for paused servers. Further messages are lost, and count as unconfirmed.
	maxSpools = 64 << 20
)

// budget is the memory that the sessions share for one purpose.
type budget struct {
	limit int64
	used  atomic.Int64
}

// take reserves n bytes. It returns false if they are not free.
func (b *budget) take(n int) bool {
	if b.used.Add(int64(n)) > b.limit {
		b.add(-n)
		return false
	}
	return true
}

// add reserves n bytes even above the limit, or frees -n.
func (b *budget) add(n int) { b.used.Add(int64(n)) }
