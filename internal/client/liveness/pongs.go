package liveness

//vigil:pure

import "time"

// PongTimes has the times of the latest PONG. The server sends a PONG after all earlier messages. So only messages
// published after PingSent may be missed.
type PongTimes struct {
	PingSent time.Time     // when the answered PING was sent, or when the connection began
	RTT      time.Duration // the time from the PING to the PONG
	Received int64         // bytes received when the PONG arrived, as Activity.Received counts
}

// suspendSlack is the inaccuracy of Suspended, which reads two clocks, one after the other.
const suspendSlack = 100 * time.Millisecond

// DeafFrom returns the time from which messages may have been missed. suspended is how long the machine was suspended
// since the connection began. Go's monotonic clock stops during a suspend. So after one, the result has only the
// wall-clock time, and a duration counted from it includes the suspend.
func (p PongTimes) DeafFrom(suspended time.Duration) time.Time {
	if suspended > suspendSlack {
		return p.PingSent.Round(0) // without the monotonic time
	}
	return p.PingSent
}
