package api

//vigil:pure

import (
	"time"

	"vigil/broker/internal/service"
)

// Limits are the broker's limits for the configurations of all streams and consumers. 0 means no limit.
type Limits = service.StreamLimits

// LowestLimit returns the lowest of the limits that are set. Limits of 0 and below are not set. If
// no limit is set, it returns 0.
func LowestLimit[T int | time.Duration](limits ...T) (low T) {
	for _, l := range limits {
		if l > 0 && (low == 0 || l < low) {
			low = l
		}
	}
	return low
}

// Exceeds reports whether a value is above a limit. A limit of 0 or below is no limit.
func Exceeds[T int | int64 | time.Duration](value, limit T) bool { return limit > 0 && value > limit }

// LimitOr returns a configured limit in bytes. If it is 0, which means that it is not set, LimitOr
// returns fallback. A negative limit becomes 0: such streams may use no space.
func LimitOr(configured, fallback int64) int64 {
	if configured == 0 {
		return fallback
	}
	return max(configured, 0)
}
