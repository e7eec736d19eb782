package health

import (
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
)

// A suspect connection is reported with its likely cause, not with the cause of an earlier loss.
func TestSuspect(t *testing.T) {
	now := time.Now()
	c := readiness([]connection.Report{{At: now, Status: connection.Status{
		State:     connection.StateSuspect,
		LastHeard: now.Add(-1300 * time.Millisecond),
		Evidence:  heartbeat.Evidence{Silence: 1300 * time.Millisecond, Probes: 3},
		TCP:       connection.TCPEvidence{Known: true, Unacked: 3, Backoff: 2, SinceAck: 1300 * time.Millisecond},
		Loss:      &connection.Loss{Cause: connection.CauseClosed},
	}}})
	one := c.Clients[0]
	if c.Status != statusDeaf || one.Cause != "host_gone" || one.Reason != "stale connection, host or network gone (last data 1.30 s ago, 3 PINGs unanswered)" || one.DeafFor != 1.3 {
		t.Errorf("%+v", c)
	}
}

// Only protectedz fails for a client that is not protected. All checks and the metrics show the state.
func TestProtection(t *testing.T) {
	const series = `vigil_client_protected{client="subscriber",name=""} `
	for _, c := range []struct {
		status            connection.Status
		ready, protected  string // statuses of the two checks
		shown, why, gauge string
	}{
		{connection.Status{State: connection.StateConnected}, statusOK, statusOK, "", "", ""},
		{connection.Status{State: connection.StateConnected, Protection: connection.ProtectionPending},
			statusOK, statusUnprotected, "pending", "", "0"},
		{connection.Status{State: connection.StateConnected, Protection: connection.Protected, SecondLine: "nats://b:1"},
			statusOK, statusOK, "protected", "", "1"},
		{connection.Status{State: connection.StateSuspect, Protection: connection.Protected, SecondLine: "nats://b:1"},
			statusDeaf, statusDeaf, "protected", "", "1"},
		{connection.Status{State: connection.StateConnected, Protection: connection.Unprotected, ProtectionErr: connection.ErrNoCluster},
			statusOK, statusUnprotected, "unprotected", "the server is not in a cluster", "0"},
		{connection.Status{State: connection.StateReconnecting, Protection: connection.Unprotected, ProtectionErr: connection.ErrNoSecondServer},
			statusDeaf, statusDeaf, "unprotected", "no connection to a second server of the cluster", "0"},
	} {
		reports := []connection.Report{
			{Client: "subscriber", Status: c.status},
			{Client: "publisher", Status: connection.Status{State: connection.StateConnected}},
		}
		ready, protected, live := readiness(reports), protection(reports), liveness(reports)
		if ready.Status != c.ready || protected.Status != c.protected || live.Status != statusOK {
			t.Errorf("%v, %v: readyz is %q, protectedz %q, livez %q", c.status.State, c.status.Protection, ready.Status, protected.Status, live.Status)
		}
		if got := ready.Clients[0]; got.Protection != c.shown || got.ProtectionReason != c.why || got.SecondLine != c.status.SecondLine {
			t.Errorf("%v, %v: %+v", c.status.State, c.status.Protection, got)
		}
		_, rest, _ := strings.Cut(string(metrics(reports)), series)
		if gauge, _, _ := strings.Cut(rest, "\n"); gauge != c.gauge {
			t.Errorf("%v, %v: the gauge is %q, want %q", c.status.State, c.status.Protection, gauge, c.gauge)
		}
	}
}
