package heartbeat

//vigil:pure

import "strconv"

// Action is what the caller of [Detector.Step] must do.
type Action uint8

const (
	None  Action = iota // nothing, until the time that Next returns
	Probe               // send the peer something that it must answer
	Dead                // the peer is dead: close the connection
)

// String returns "none", "probe" or "dead".
func (a Action) String() string {
	switch a {
	case None:
		return "none"
	case Probe:
		return "probe"
	case Dead:
		return "dead"
	}
	return "Action(" + strconv.Itoa(int(a)) + ")"
}

// State is the state of the peer, as seen by a Detector.
type State uint8

const (
	// StateAlive: bytes have arrived a short time ago, or the peer still has time to answer a probe.
	StateAlive State = iota

	// StateSuspect: a probe has been unanswered for about an Interval. If anything arrives from the
	// peer, it is alive again.
	StateSuspect

	// StateDead: Step has returned Dead. This state is final.
	StateDead
)

// String returns "alive", "suspect" or "dead".
func (s State) String() string {
	switch s {
	case StateAlive:
		return "alive"
	case StateSuspect:
		return "suspect"
	case StateDead:
		return "dead"
	}
	return "State(" + strconv.Itoa(int(s)) + ")"
}
