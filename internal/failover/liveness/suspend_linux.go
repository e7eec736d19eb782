package liveness

import (
	"time"

	"golang.org/x/sys/unix"
)

// Suspended returns how long the machine has been suspended since its start: the difference between CLOCK_BOOTTIME and
// CLOCK_MONOTONIC, Go's clock, which does not count that time (clock_gettime(2)). CLOCK_BOOTTIME is read first, so a
// delay between the two calls makes the result too small, never too large.
func Suspended() time.Duration {
	var boot, awake unix.Timespec
	if unix.ClockGettime(unix.CLOCK_BOOTTIME, &boot) != nil || unix.ClockGettime(unix.CLOCK_MONOTONIC, &awake) != nil {
		return 0
	}
	return time.Duration(boot.Nano() - awake.Nano())
}
