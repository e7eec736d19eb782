package client

//vigil:pure

import "vigil/connection"

// slowStart makes sure that Resend gets messages confirmed if all connections end early, for example at a middlebox that
// allows only a few kilobytes. At full speed, each connection could end before its first PONG, and the next one would
// repeat the same messages.
//
// So after a connection on which no message was confirmed, the writer sends one message and waits for its PONG. After that, as
// many bytes may be unconfirmed as the connection has had confirmed. So the amount doubles with each round trip.
type slowStart struct{ isOn bool }

// slowStartBytes is the number of confirmed bytes with which a connection ends the slow start.
const slowStartBytes = 64 << 10

// recordLoss is called with the messages of a connection that has ended.
func (s *slowStart) recordLoss(sent, confirmed connection.Tally) {
	if sent.Messages > 0 && confirmed.Messages == 0 {
		s.isOn = true
	}
}

// recordPong is called after each PONG of the connection in use. backlog counts the unconfirmed messages, sent or queued.
// The slow start ends with the backlog, so that later messages do not wait for each other's PONGs.
func (s *slowStart) recordPong(confirmed, backlog connection.Tally) {
	backlogFits := backlog.Bytes <= confirmed.Bytes
	if backlogFits || confirmed.Bytes >= slowStartBytes {
		s.isOn = false
	}
}

// slowStartSpace returns the number of bytes that the writer may send now. If it is positive, one message fits in any case.
func slowStartSpace(confirmed, unconfirmed connection.Tally) int {
	return int(max(confirmed.Bytes, 1) - unconfirmed.Bytes)
}
