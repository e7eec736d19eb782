package health

import (
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/base/clienterr"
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

// While a client waits for the messages of an outage, readyz fails, and does not blame the server.
func TestServerIsBack(t *testing.T) {
	for state, waits := range map[connection.State]bool{connection.StateReconnecting: true, connection.StateClosed: false} {
		status := connection.Status{State: state, Loss: &connection.Loss{Cause: connection.CauseHostGone}}
		c := readiness([]connection.Report{{AttemptErr: clienterr.ErrAwaitsQueued, Status: status}})
		one := c.Clients[0]
		if c.Status != statusDeaf || one.Cause != "host_gone" || one.Attempt != "" || strings.HasPrefix(one.Reason, "the server is back") != waits {
			t.Errorf("%+v", c)
		}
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

// A subscriber that cannot read its stream is not ready. It is alive, because a restart would not repair the stream.
func TestReplayFailed(t *testing.T) {
	connected := connection.Status{State: connection.StateConnected}
	healthy := connection.Report{Client: "publisher", Status: connected}
	failed := connection.Report{Client: "subscriber", Status: connected, ReplayErr: errors.New("stream not found")}
	stalled := failed
	stalled.ReplayErr = &clienterr.Obstacle{Err: errors.New("paused")}
	lost := failed
	lost.Status = connection.Status{State: connection.StateReconnecting, Loss: &connection.Loss{Cause: connection.CauseClosed}}
	const cannotRead = "a subscription cannot read its stream: stream not found"
	for name, c := range map[string]struct {
		reports        []connection.Report
		status, reason string // the reason is that of the first client
	}{
		"connected":           {[]connection.Report{failed, healthy}, statusReplayFailed, cannotRead},
		"stalled":             {[]connection.Report{stalled}, statusOK, "messages do not reach a subscription: paused"},
		"after a healthy one": {[]connection.Report{healthy, failed}, statusReplayFailed, ""},
		"before a deaf one":   {[]connection.Report{failed, lost}, statusDeaf, cannotRead},
		"after a deaf one":    {[]connection.Report{lost, failed}, statusDeaf, lost.Status.Loss.Error()},
	} {
		ready, protected, live := readiness(c.reports), protection(c.reports), liveness(c.reports)
		if ready.Status != c.status || protected.Status != c.status || live.Status != statusOK {
			t.Errorf("%s: readyz is %q, protectedz %q, livez %q", name, ready.Status, protected.Status, live.Status)
		}
		if got := ready.Clients[0].Reason; got != c.reason {
			t.Errorf("%s: the reason is %q, want %q", name, got, c.reason)
		}
	}
}
