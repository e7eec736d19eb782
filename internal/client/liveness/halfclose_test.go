package liveness

import (
	"testing"

	"vigil/connection"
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
		if got := IsCutOff(&connection.Loss{Cause: connection.CauseStale, TCP: tc.tcp}); got != tc.want {
			t.Errorf("%s: %t, want %t", tc.why, got, tc.want)
		}
	}
}
