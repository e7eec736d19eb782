//go:build slow

package app

import (
	"context"
	"errors"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// The run is too short for a failover. It only shows that all parts start and end.
func TestShortTrial(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	checkShortTrial(t, false)
}

// The servers refuse clients without TLS or without the login, so each contender needs both to start.
func TestShortTrialWithTLS(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	checkShortTrial(t, true)
}

func checkShortTrial(t *testing.T, withTLS bool) {
	results, err := Trial{Mode: fault.Proxied, TLS: withTLS, LeaderSurvives: true, Window: time.Second, Deadline: time.Second}.Run(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	if want := len(activities) * len(contenders); len(results) != want {
		t.Errorf("%d results, want %d", len(results), want)
	}
}

func TestGuardKeepsItsPromises(t *testing.T) {
	testenv.NeedLong(t)
	testenv.NeedHosts(t, fault.IsolationError())
	for _, restart := range []bool{false, true} {
		results, err := Trial{Mode: fault.PacketsDropped, RollingRestart: restart}.Run(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := Verdict(results); err != nil {
			t.Errorf("rolling restart %v: %v", restart, err)
		}
		for _, r := range results {
			harmed := r.Lost + r.Failed
			if harmed == r.Sent {
				t.Errorf("the activity has never worked: %+v", r)
			}
			isProxiedSubscriber := r.Contender == lab.ProxiedNATSName && r.Activity == "subscribe"
			if !restart && isProxiedSubscriber && (harmed == 0 || r.StillStalled) {
				t.Errorf("the proxy was not at the failed server, or has not left it: %+v", r)
			}
			if !restart && r.Contender == "nats.go" && harmed == 0 {
				t.Errorf("the power loss had no effect: %+v", r)
			}
		}
	}
}

// TestMain checks that no goroutine is left.
func TestInterrupted(t *testing.T) {
	ctx, cancel := context.WithCancel(t.Context())
	time.AfterFunc(300*time.Millisecond, cancel) // the checks hold for an interrupt at any time
	if _, err := (Trial{Mode: fault.Proxied, Window: time.Hour}).Run(ctx); !errors.Is(err, context.Canceled) {
		t.Errorf("error %v, want canceled", err)
	}
}
