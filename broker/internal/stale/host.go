package stale

//vigil:pure

import (
	"time"

	"vigil/heartbeat"
	"vigil/internal/failover"
)

// hostCheck detects that the machine of an attended client is gone. Its PINGs need no PONG: the client's kernel
// acknowledges them even while the program is busy or stopped.
type hostCheck struct {
	detector heartbeat.Schedule
	due      time.Time
	acked    int64 // TCP.Acked at the last step
}

// hostHeartbeat is the failure detector of a hostCheck.
var hostHeartbeat = heartbeat.Within(2 * time.Second)

// hostRecheck is the time between two steps while the detector has run out, but TCP has not sent anything again yet.
// That happens on a connection with a long delay, and while the client's buffer is full.
const hostRecheck = 200 * time.Millisecond

func newHostCheck(now time.Time) *hostCheck {
	c := &hostCheck{detector: heartbeat.NewSchedule(hostHeartbeat, now)}
	c.due = c.detector.Next()
	return c
}

// step returns the action for now. heard is when data last arrived from the client.
func (c *hostCheck) step(now, heard time.Time, tcp failover.TCP) heartbeat.Action {
	// SinceAck also counts acknowledgements without progress. It is close to the time of the progress only while the steps
	// are close together, after the first PING.
	isProbing := c.detector.Evidence(now).Probes > 0
	if acked := now.Add(-tcp.SinceAck); isProbing && tcp.Acked > c.acked && acked.After(heard) {
		heard = acked
	}
	c.acked = tcp.Acked
	if heard.After(c.detector.LastHeard()) { // Heard would not revive a detector that has run out
		c.detector = heartbeat.NewSchedule(hostHeartbeat, heard)
	}
	action := c.detector.Step(now)
	c.due = c.detector.Next()
	if action != heartbeat.Dead {
		return action
	}
	c.due = now.Add(hostRecheck)
	if tcp.IsUnanswered() {
		return heartbeat.Dead
	}
	return heartbeat.None
}
