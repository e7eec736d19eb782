package consumer

//vigil:pure

import (
	"cmp"
	"math"
)

// rateLimit limits the bytes per second that a push consumer sends (rate_limit_bps). It works like
// a token bucket. The zero value is no limit.
type rateLimit struct {
	// perByte is the time that one byte costs, in nanoseconds.
	perByte float64
	// paidAt is the time at which all sent bytes are paid for. It may be up to credit in the future.
	paidAt, credit int64
}

// defaultBurst is the number of bytes that a consumer with a rate limit may send at once, unless its
// stream has max_msg_size. It is the default of max_payload.
const defaultBurst = 1 << 20

// newRateLimit returns a limit of bitsPerSecond, or no limit for 0. maxMsgSize is that of the stream.
func newRateLimit(bitsPerSecond uint64, maxMsgSize int64) rateLimit {
	if bitsPerSecond == 0 {
		return rateLimit{}
	}
	r := rateLimit{perByte: 8e9 / float64(bitsPerSecond)}
	r.credit = r.cost(cmp.Or(max(maxMsgSize, 0), defaultBurst))
	return r
}

// cost returns the time that size bytes take. Its maximum prevents an overflow of paidAt.
func (r *rateLimit) cost(size int64) int64 { return int64(min(r.perByte*float64(size), 1<<61)) }

// allows reports whether the consumer may send a message.
func (r *rateLimit) allows(now int64) bool { return r.paidAt-r.credit <= now }

// spend must be called after a message of size bytes was sent.
func (r *rateLimit) spend(now int64, size int) {
	if r.perByte > 0 {
		r.paidAt = max(r.paidAt, now) + r.cost(int64(size))
	}
}

// deadline returns the time at which the consumer may send again, or math.MaxInt64 if it may now.
func (r *rateLimit) deadline(now int64) int64 {
	if r.allows(now) {
		return math.MaxInt64
	}
	return r.paidAt - r.credit
}
