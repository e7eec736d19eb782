package lesson

import (
	"errors"
	"fmt"
	"math"
	"time"

	"vigil/heartbeat"
)

// Errors that callers can check for with errors.Is.
var (
	// ErrClosed is returned if the other end closed the connection.
	ErrClosed = errors.New("lesson: closed by the peer")
	// ErrScale means that a scale is not valid. The errors of this package wrap it.
	ErrScale = errors.New("bad scale")
)

// DeadError is returned if the peer does not answer.
type DeadError struct {
	Evidence heartbeat.Evidence // how long the peer was silent, and the number of PINGs
}

// Error returns the lesson's text for a dead peer.
func (e *DeadError) Error() string { return "connection dead" }

// Timeout returns true.
func (e *DeadError) Timeout() bool { return true }

// maxScale is the largest scale: a second of the lesson then takes a day.
const maxScale = 86400

// CheckScale returns an error if the lesson's times cannot be multiplied by scale. A scale of 0.1 makes
// the experiments ten times faster.
func CheckScale(scale float64) error {
	if !(scale > 0 && scale <= maxScale) { // NaN is also invalid
		return fmt.Errorf("lesson: %w: %v, want more than 0 and at most %d; the smallest scale depends on the heartbeat's limits", ErrScale, scale, maxScale)
	}
	if err := clientSchedule(scale).Validate(); err != nil {
		return fmt.Errorf("lesson: %w: %v: %w", ErrScale, scale, err)
	}
	return nil
}

// scaled returns d multiplied by scale, or the longest Duration if the result is too large.
func scaled(d time.Duration, scale float64) time.Duration {
	x := float64(d) * scale
	if x >= math.MaxInt64 {
		return math.MaxInt64
	}
	return time.Duration(math.Round(x))
}

// clientSchedule returns the times of a client: a PING after 10 s, and three Intervals of 3 s, all
// multiplied by scale.
func clientSchedule(scale float64) heartbeat.Config {
	c := heartbeat.Relaxed()
	c.Idle, c.Interval = scaled(c.Idle, scale), scaled(c.Interval, scale)
	return c
}

// serverSchedule returns the times of a server. Its first PING is later than the client's, so that it
// sends none to a living client: see the package comment.
func serverSchedule(scale float64) heartbeat.Config {
	c := clientSchedule(scale)
	c.Idle *= 2
	return c
}

// maxPongsDue is the maximum number of delayed PONGs.
const maxPongsDue = 64

// endpoint decides what one end of a connection sends, and when the peer is dead. It uses no socket and
// no clock: messageLoop calls it, and runs the actions that it returns.
type endpoint struct {
	detector heartbeat.Schedule
	sleep    time.Duration // how long the answer to a PING is delayed
	pongsDue []time.Time   // when to send the delayed PONGs, in order
}

// action is something that messageLoop must do. Fields with the zero value have no effect.
type action struct {
	log  string // log this line
	send Type   // then send a message of this type
	err  error  // then end the connection with this error
}

// pongText is the log line for a received PONG.
const pongText = "received heartbeat, make heartbeats to 0"

func newEndpoint(cfg heartbeat.Config, sleep time.Duration, now time.Time) *endpoint {
	return &endpoint{detector: heartbeat.NewSchedule(cfg, now), sleep: sleep}
}

// handleBytes records that bytes have arrived.
func (e *endpoint) handleBytes(now time.Time) { e.detector.Heard(now) }

// handleMessage handles a complete message.
func (e *endpoint) handleMessage(t Type, now time.Time) []action {
	switch {
	case t == Pong:
		return []action{{log: pongText}}
	case t != Ping:
		return []action{{log: "process " + t.String()}}
	case e.sleep == 0:
		return []action{{send: Pong, log: "received MSG_PING, send MSG_PONG"}}
	case len(e.pongsDue) == maxPongsDue:
		return []action{{log: fmt.Sprintf("MSG_PING not answered: %d answers are already waiting", maxPongsDue)}}
	}
	e.pongsDue = append(e.pongsDue, now.Add(e.sleep))
	return nil
}

// step returns the actions that are due at now. Call it at the time that nextStep returns, or earlier.
func (e *endpoint) step(now time.Time) (todo []action) {
	for len(e.pongsDue) > 0 && !now.Before(e.pongsDue[0]) {
		e.pongsDue = e.pongsDue[1:]
		todo = append(todo, action{send: Pong})
	}
	switch e.detector.Step(now) {
	case heartbeat.Probe:
		todo = append(todo, action{send: Ping, log: fmt.Sprintf("sending heartbeat #%d", e.detector.Evidence(now).Probes)})
	case heartbeat.Dead:
		todo = append(todo, action{log: "connection dead", err: &DeadError{e.detector.Evidence(now)}})
	}
	return todo
}

// nextStep returns the time at which step must be called again.
func (e *endpoint) nextStep() time.Time {
	due := e.detector.Next()
	if len(e.pongsDue) > 0 && e.pongsDue[0].Before(due) {
		due = e.pongsDue[0]
	}
	return due
}
