package liveness

import (
	"testing"

	"vigil/connection"
	"vigil/internal/failover"
)

// A reset discards what a paused server has not read. So it needs a sign of a cut, if the kernel gives any data.
func TestIsCutOffWithoutACause(t *testing.T) {
	for _, tc := range []struct {
		why  string
		tcp  connection.TCPEvidence
		want bool
	}{
		{"no data from the kernel", connection.TCPEvidence{}, true},
		{"data cannot leave", connection.TCPEvidence{Known: true, Unsent: 6}, true},
		{"the window has just closed", connection.TCPEvidence{Known: true, Unsent: 6, ZeroWindow: true}, false},
		{"the program has not written its PINGs", connection.TCPEvidence{Known: true}, false},
	} {
		if got := IsCutOff(&connection.Loss{Cause: connection.CauseStale, TCP: tc.tcp}, tc.tcp, failover.NoResult); got != tc.want {
			t.Errorf("%s: %t, want %t", tc.why, got, tc.want)
		}
	}
}

func TestIsCutOffAfterTheLoss(t *testing.T) {
	type tcp = connection.TCPEvidence
	for _, tc := range []struct {
		why   string
		cause connection.Cause
		now   tcp
		want  bool
	}{
		{"late PINGs get no acknowledgement", connection.CauseStale, tcp{Known: true, Unacked: 1}, true},
		{"late PINGs are acknowledged", connection.CauseStale, tcp{Known: true, Acked: 6, Unacked: 1}, false},
		{"a late PING was on its way", connection.CauseHostGone, tcp{Known: true, Acked: 6}, false},
		{"a part of the data has passed a cut", connection.CauseHostGone, tcp{Known: true, Acked: 6, Unsent: 6}, true},
		{"a cut follows a pause", connection.CauseFrozen, tcp{Known: true, Unacked: 1, Retransmits: 3}, true},
		{"a cut follows a closed window", connection.CauseNotReading, tcp{Known: true, ZeroWindow: true, Probes: 3}, true},
		{"a link loses packets in a pause", connection.CauseFrozen, tcp{Known: true, Unacked: 1, Retransmits: 2}, false},
		{"the socket is closed", connection.CauseFrozen, tcp{}, false},
	} {
		loss := &connection.Loss{Cause: tc.cause, TCP: tcp{Known: true}}
		if got := IsCutOff(loss, tc.now, failover.NoResult); got != tc.want {
			t.Errorf("%s: %t, want %t", tc.why, got, tc.want)
		}
	}
}
