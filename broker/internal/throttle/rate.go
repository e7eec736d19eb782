package throttle

import (
	"sync/atomic"
	"time"
)

// Rate limits the number of events per second.
type Rate struct {
	// second holds the Unix time in its upper 32 bits, and the number of events in that
	// second in its lower 32 bits.
	second atomic.Uint64
}

// Allow counts an event. It returns false if there were limit events in this second
// already. A limit of 0 means no limit.
func (r *Rate) Allow(limit int, now time.Time) bool {
	if limit <= 0 {
		return true
	}
	for {
		was := r.second.Load()
		next := was + 1
		if second := uint64(now.Unix()) << 32; was>>32<<32 != second { // the first event of a new second
			next = second + 1
		}
		if int(uint32(next)) > limit {
			return false
		}
		if r.second.CompareAndSwap(was, next) {
			return true
		}
	}
}
