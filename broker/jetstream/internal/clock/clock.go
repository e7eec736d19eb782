package clock

//vigil:pure

import (
	"math"
	"time"
)

// Clock has the current time. It does not advance by itself: its owner sets it.
type Clock struct {
	// Now is the time on the monotonic clock.
	Now int64
	// Offset is the wall clock minus the monotonic clock.
	Offset int64
}

// In returns the time on the monotonic clock after d. See [After] for long durations.
func (c *Clock) In(d time.Duration) int64 { return After(c.Now, d) }

// Wall returns the time on the wall clock.
func (c *Clock) Wall() int64 { return c.ToWall(c.Now) }

// Date returns the time on the wall clock, for JSON.
func (c *Clock) Date() time.Time { return UnixTime(c.Wall()) }

// ToWall converts a time on the monotonic clock to the wall clock. 0 means that there is no time, and stays 0.
func (c *Clock) ToWall(at int64) int64 {
	if at == 0 {
		return 0
	}
	return at + c.Offset
}

// ToMonotonic converts a time on the wall clock to the monotonic clock. math.MaxInt64 means never, and stays.
func (c *Clock) ToMonotonic(wall int64) int64 {
	if wall == math.MaxInt64 {
		return wall
	}
	return After(wall, time.Duration(-c.Offset))
}
