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

// NewPongTimes returns the times of a PONG that arrives at now. An RTT of 0 means that no PONG has arrived, so it is at
// least 1 ns: a whole round trip fits between two ticks of Windows's clock.
func NewPongTimes(pingSent, now time.Time, received int64) PongTimes {
	return PongTimes{PingSent: pingSent, RTT: max(now.Sub(pingSent), time.Nanosecond), Received: received}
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

// maxPrompt is the longest time for a PONG that counts as prompt.
const maxPrompt = time.Second

// Answers describes the PONGs of a line. The zero value is for a line without any.
type Answers struct {
	Sent        time.Time     // of the last answered PING; the line has brought all that its server had at that time
	Arrived     time.Time     // when its PONG arrived
	PromptSince time.Time     // when the last late PONG arrived; the server's routes may still have had older messages
	MinRTT      time.Duration // the shortest time that a PONG has taken
}

// Add records the PONG for a PING that was sent at the time sent.
func (a *Answers) Add(sent, now time.Time) {
	rtt := now.Sub(sent)
	if a.Sent.IsZero() || rtt < a.MinRTT {
		a.MinRTT = rtt
	}
	if rtt > a.MinRTT+maxPrompt {
		a.PromptSince = now
	}
	a.Sent = sent
	a.Arrived = now
}

// DueBefore returns the time before which each message has had the time wait to arrive on the line, or the zero time.
func (a Answers) DueBefore(wait time.Duration) time.Time {
	if t := a.Sent.Add(time.Nanosecond - wait); t.After(a.PromptSince) {
		return t
	}
	return time.Time{}
}
