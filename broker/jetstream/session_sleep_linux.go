package jetstream

import (
	"syscall"
	"time"
)

// sleepBriefly sleeps for d, which is less than a millisecond. time.Sleep is not precise enough for
// that.
func sleepBriefly(d time.Duration) {
	t := syscall.NsecToTimespec(int64(d))
	_ = syscall.Nanosleep(&t, nil) // a signal can end it early, which is harmless
}
