//go:build !linux

package jetstream

import "time"

// sleepBriefly does nothing: the timers of other systems are not precise enough.
func sleepBriefly(time.Duration) {}
