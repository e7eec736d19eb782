package liveness

import (
	"time"

	"vigil/heartbeat"
)

// epoch is the time from which all Watchers of this process count their ticks.
var epoch = time.Now()

// maxTick limits the time by which aligned delays a check.
const maxTick = 20 * time.Millisecond

// aligned delays the check at next until the next tick that all Watchers share. Waking a sleeping thread costs more CPU
// time than the check and its PING, and with shared ticks the process wakes once for many connections.
//
// A dead server is not detected later: the heartbeat's times count from lastHeard, and checks are exact from the moment
// at which the first PING is overdue. A tick is far shorter than half an Interval, which the detector would take for a
// pause of this process.
func aligned(next, lastHeard time.Time, cfg heartbeat.Config) time.Time {
	tick := min(cfg.Interval/16, cfg.Idle/16, maxTick)
	delayed := next.Add((tick - next.Sub(epoch)%tick) % tick)
	if delayed.Sub(lastHeard) >= cfg.Idle+cfg.Interval {
		return next
	}
	return delayed
}
