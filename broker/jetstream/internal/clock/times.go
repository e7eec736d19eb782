package clock

//vigil:pure

import (
	"math"
	"time"
)

// After returns now+d, or math.MaxInt64 if that is too large. Some clients send the longest
// duration for "never".
func After(now int64, d time.Duration) int64 {
	if int64(d) > math.MaxInt64-now {
		return math.MaxInt64
	}
	return now + int64(d)
}

// Nanoseconds returns t in nanoseconds since 1970. For a time that int64 cannot represent, it
// returns the nearest possible value.
func Nanoseconds(t time.Time) int64 {
	switch {
	case t.Before(time.Unix(0, 0)):
		return 0
	case t.After(time.Unix(0, math.MaxInt64)):
		return math.MaxInt64
	}
	return t.UnixNano()
}

// UnixTime converts nanoseconds since 1970 to a time. 0 is the zero time.
func UnixTime(ns int64) time.Time {
	if ns == 0 {
		return time.Time{}
	}
	return time.Unix(0, ns).UTC()
}
