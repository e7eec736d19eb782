package clock

import "time"

// started is when the process started.
var started = time.Now()

// Monotonic converts t to the clock that all timers of streams and consumers use. It is the Unix
// time in nanoseconds, but it does not jump if the wall clock is set while the process runs. t must
// come from time.Now or a timer.
func Monotonic(t time.Time) int64 { return started.UnixNano() + int64(t.Sub(started)) }
