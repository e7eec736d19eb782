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
		{"the PING is not acknowledged", time.Second, tcp{Known: true, Unacked: 1, Backoff: 1, Retransmits: 1}, false},
		{"the window has just opened", time.Second, tcp{Known: true, Unacked: 1, Backoff: 4}, true},
		{"there is no route", time.Second, tcp{Known: true, Unsent: 6, Probes: 3}, false},
		{"a cut follows a closed window", time.Second, tcp{Known: true, Unsent: 6, ZeroWindow: true, Probes: 3}, false},
	} {
		state := Closing{Asked: now.Add(-tc.pingAge), TCP: tc.tcp}
		if got := state.LooksPaused(now); got != tc.want {
			t.Errorf("%s: %t, want %t", tc.why, got, tc.want)
		}
	}
}

func TestLinger(t *testing.T) {
	now := time.Unix(100, 0)
	reachable := connection.TCPEvidence{Known: true}
	silent := connection.TCPEvidence{Known: true, Unacked: 1, Backoff: 3, Retransmits: 3}
	gone := &connection.Loss{Cause: connection.CauseHostGone, TCP: silent}
	frozen := &connection.Loss{Cause: connection.CauseFrozen, TCP: reachable}
	for name, tt := range map[string]struct {
		state Closing
		want  time.Duration
	}{
		"idle":                       {Closing{TCP: reachable}, 0},
		"only a PONG":                {Closing{TCP: reachable, Asked: now, RTT: time.Second}, time.Second + latePong},
		"messages":                   {Closing{TCP: reachable, HasUnconfirmed: true}, maxHalfClosed},
		"messages to resend":         {Closing{TCP: reachable, HasUnconfirmed: true, MayResend: true}, MaxCloseWait},
		"paused":                     {Closing{TCP: reachable, Stale: frozen, HasUnconfirmed: true}, maxHalfClosed},
		"paused, messages to resend": {Closing{TCP: reachable, Stale: frozen, HasUnconfirmed: true, MayResend: true}, 0},
		"cut off":                    {Closing{TCP: silent, Stale: gone, HasUnconfirmed: true}, 0},
		"lost packets":               {Closing{TCP: silent, Asked: now.Add(-time.Second), HasUnconfirmed: true}, maxHalfClosed},
	} {
		if got := tt.state.Linger(now); got != tt.want {
			t.Errorf("%s: %v, want %v", name, got, tt.want)
		}
	}
}

func TestNoSocketStaysForAnUnreachableServer(t *testing.T) {
	now := time.Unix(100, 0)
	for repeats, want := range map[int]bool{0: true, 1: true, 3: false} {
		tcp := connection.TCPEvidence{Known: true, Unacked: 1, Backoff: repeats, Retransmits: repeats}
		state := Closing{TCP: tcp, Asked: now.Add(-time.Second), HasUnconfirmed: true}
		if got := state.staysAfterWait(now); got != want {
			t.Errorf("after %d repeats: %t, want %t", repeats, got, want)
		}
	}
}

func TestMessagesAfterAPingAwaitTheNetwork(t *testing.T) {
	now := time.Unix(100, 0)
	reachable := connection.TCPEvidence{Known: true}
	silent := connection.TCPEvidence{Known: true, Unacked: 1, Backoff: 3, Retransmits: 3}
	gone := &connection.Loss{Cause: connection.CauseHostGone, TCP: silent}
	frozen := &connection.Loss{Cause: connection.CauseFrozen, TCP: reachable}
	for name, tt := range map[string]struct {
		state Closing
		want  bool
	}{
		"cut off":            {Closing{TCP: silent, Stale: gone, HasUnconfirmed: true}, true},
		"not stale yet":      {Closing{TCP: silent, Asked: now, HasUnconfirmed: true}, true},
		"no PING":            {Closing{TCP: silent, HasUnconfirmed: true}, false},
		"no messages":        {Closing{TCP: silent, Stale: gone}, false},
		"messages to resend": {Closing{TCP: silent, Stale: gone, HasUnconfirmed: true, MayResend: true}, false},
		"paused":             {Closing{TCP: reachable, Stale: frozen, HasUnconfirmed: true}, false},
		"no TCP_INFO":        {Closing{Stale: gone, HasUnconfirmed: true}, false},
	} {
		if got := tt.state.awaitsNetwork(now); got != tt.want {
			t.Errorf("%s: %t, want %t", name, got, tt.want)
		}
	}
}
