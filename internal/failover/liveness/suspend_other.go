//go:build !linux && !darwin

package liveness

import "time"

// Suspended returns 0: on these systems, Vigil cannot measure how long the machine was suspended. If Go's monotonic
// clock also runs during a suspend, this value is not needed: the heartbeat's next check is late, which shows the pause.
func Suspended() time.Duration { return 0 }
