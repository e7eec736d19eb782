package liveness

import (
	"testing"
	"time"

	"vigil/connection"
)

func TestLooksPausedBeforeTheLoss(t *testing.T) {
	type tcp = connection.TCPEvidence
	now := time.Unix(100, 0)
	for _, tc := range []struct {
		why     string
		pingAge time.Duration
		tcp     tcp
		want    bool
	}{
		{"the PING is acknowledged", time.Second, tcp{Known: true}, true},
		{"the window is closed", time.Second, tcp{Known: true, Unsent: 6, ZeroWindow: true, Backoff: 3}, true},
		{"the PONG is not late", latePong, tcp{Known: true}, false},
		{"no data from the kernel", time.Second, tcp{}, false},
		{"the PING is not acknowledged", time.Second, tcp{Known: true, Unacked: 1, Backoff: 1}, false},
		{"there is no route", time.Second, tcp{Known: true, Unsent: 6, Probes: 3}, false},
		{"a cut follows a closed window", time.Second, tcp{Known: true, Unsent: 6, ZeroWindow: true, Probes: 3}, false},
	} {
		state := Closing{Asked: now.Add(-tc.pingAge), TCP: tc.tcp}
		if got := state.LooksPaused(now); got != tc.want {
			t.Errorf("%s: %t, want %t", tc.why, got, tc.want)
		}
	}
}
