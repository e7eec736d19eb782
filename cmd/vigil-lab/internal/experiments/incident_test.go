//go:build slow

package experiments

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// Vigil's clients keep a stale connection until there is a better one. So they miss no messages when the broker pauses,
// and do not close a connection whose link is full.
func TestAlarms(t *testing.T) {
	testenv.NeedAll(t)
	testenv.NeedHosts(t, fault.IsolationError())
	results, err := Alarms{Window: 5 * time.Second}.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if want := len(lab.Brokers()) * len(lab.ForAlarms()); len(results) != want {
		t.Fatalf("%d results, want %d", len(results), want)
	}
	for _, r := range results {
		if closes := r.Contender == "nats.go-1s"; closes != (r.MissedInPause > 0) || r.FalseAlarmsPerMin > 0 && r.Contender != "nats.go-1s" {
			t.Errorf("%+v", r)
		}
	}
}

// An incident that is interrupted at any time ends at once. TestMain checks that no goroutine is left.
func TestIncidentInterrupted(t *testing.T) {
	t.Parallel()
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(testenv.Pick(300*time.Millisecond, time.Second, time.Second), cancel)
	_, err := (Incident{Mode: fault.Proxied, Healthy: time.Hour}).Run(ctx)
	if !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want canceled", err)
	}
}

func TestIncidentUnknownMode(t *testing.T) {
	if _, err := (Incident{Mode: "wishful"}).Run(t.Context()); err == nil || !strings.Contains(err.Error(), "wishful") {
		t.Errorf("error %v, want one that names the mode", err)
	}
}
