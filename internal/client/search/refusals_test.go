package search

import (
	"errors"
	"testing"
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
		if r.latest().err != step.want || r.isRefused(now) != (step.want != nil) {
			t.Errorf("%+v: the refusals are %v", step, r.list)
		}
	}
}

func TestHangingLoginCountsAsRefused(t *testing.T) {
	s := New(t.Context(), Request{}, Host[string]{})
	before := time.Now()
	s.RecordAnswer()
	if !s.IsRefused(before) || s.IsRefused(time.Now().Add(refusalMemory)) {
		t.Error("an answer does not count for 30 s")
	}
	s.RecordLogin()
	if s.IsRefused(before) {
		t.Error("refused after a login has worked")
	}
}
