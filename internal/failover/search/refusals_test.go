package search

import (
	"context"
	"errors"
	"testing"
	"testing/synctest"
	"time"
)

// One address leads to a server that refuses the login, and to a dead one.
func TestRefusalOutlastsSilence(t *testing.T) {
	var r refusals
	balancer := Target{Address: "a"}
	refused := errors.New("refused")
	start := time.Unix(1000, 0)
	r.addFailure(balancer, Failure{Rejected, refused}, start)
	for _, step := range []struct {
		after   time.Duration
		outcome Outcome
		want    error
	}{
		{time.Second, NoAnswer, refused},
		{29 * time.Second, NotListening, refused},
		{time.Minute, Unsuitable, refused},
		{time.Minute, NoAnswer, nil},
	} {
		now := start.Add(step.after)
		r.addFailure(balancer, Failure{Outcome: step.outcome}, now)
		if r.latest().err != step.want {
			t.Errorf("%+v: the refusals are %v", step, r.list)
		}
	}
}

// A stopping server refuses the login, and then loses its place in DNS.
func TestRefusalEndsWithItsTarget(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		host := hostOf(func(_ context.Context, address string) *Failure {
			if address == "old" {
				return &Failure{Rejected, errors.New("refused")}
			}
			return nil
		})
		address := "old"
		host.Targets = func(context.Context) []Target { return []Target{{Address: address}} }
		host.Failed = func(Target, Failure) { address = "new" }
		s := New(t.Context(), Request{}, host)
		if found := s.Find(); found != "new" || len(s.refusals.list) > 0 {
			t.Errorf("found %q, with the refusals %v", found, s.refusals.list)
		}
	})
}

func TestRefusalEndsWithAConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		failure := &Failure{Rejected, errors.New("refused")}
		host := hostOf(func(context.Context, string) *Failure { return failure }, "a")
		host.Failed = func(Target, Failure) { failure = nil }
		s := New(t.Context(), Request{}, host)
		s.Find()
		s.Find()
		if _, err := s.Refusal(); err != nil {
			t.Errorf("the server has accepted a login, but the error is %v", err)
		}
	})
}
