package client

//vigil:pure

import "vigil/connection"

// slowStart makes sure that Resend gets messages confirmed if all connections end early, for example at a middlebox that
// allows only a few kilobytes. At full speed, each connection could end before its first PONG, and the next one would
// repeat the same messages.
//
// In a slow start, the writer sends one message and waits for its PONG. After that, the unconfirmed bytes of a connection
// may not exceed its confirmed ones. So the amount doubles with each round trip.
type slowStart struct {
	failures int // connections in a row that have sent messages, and ended without a confirmation
}

const (
	// slowStartFailures is above 1, because a burst of messages can meet an ordinary restart. Close would then lack the time
	// for the additional round trips.
	slowStartFailures = 2
	// slowStartBytes is the number of confirmed bytes with which a connection ends the slow start.
	slowStartBytes = 64 << 10
)

func (s *slowStart) isOn() bool { return s.failures >= slowStartFailures }

// recordLoss is called with the messages of a connection that has ended. After any confirmation, the next connection
// has full speed: if connections last only for some round trips, a slow start on each would waste most of their time.
func (s *slowStart) recordLoss(sent, confirmed connection.Tally) {
	switch {
	case sent.Messages == 0:
	case confirmed.Messages == 0:
		s.failures++
	default:
		s.failures = 0
	}
}

// recordPong is called after each PONG of a slow start. backlog counts the unconfirmed messages, sent or queued. The slow
// start ends when they all may be sent, so that later messages do not wait for each other's PONGs.
func (s *slowStart) recordPong(confirmed, backlog connection.Tally) {
	backlogFits := backlog.Bytes <= confirmed.Bytes
	if backlogFits || confirmed.Bytes >= slowStartBytes {
		s.failures = 0
	}
}

// slowStartSpace returns the number of bytes that the writer may send now. If it is positive, the writer sends at least
// one message, even a larger one.
func slowStartSpace(confirmed, unconfirmed connection.Tally) int {
	return int(max(confirmed.Bytes, 1) - unconfirmed.Bytes)
}
