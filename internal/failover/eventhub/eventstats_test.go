package eventhub

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"vigil/connection"
)

// The total deaf time grows while the client has no connection, and never decreases.
func TestDeafNeverDecreases(t *testing.T) {
	var h Hub
	began := time.Now()
	r := connection.Report{Status: connection.Status{State: connection.StateReconnecting, LastHeard: began}}
	check := func(after, want time.Duration) {
		t.Helper()
		if got := h.Complete(r, began.Add(after)).Deaf; got != want {
			t.Errorf("after %v: deaf for %v, want %v", after, got, want)
		}
	}
	check(2*time.Second, 2*time.Second)
	check(3*time.Second, 3*time.Second)
	r.Status.State, r.Stats.Deaf = connection.StateConnected, 2900*time.Millisecond // it was a little less
	check(9*time.Second, 3*time.Second)
	r.Stats.Deaf += 2 * time.Second // a later outage counts in full
	check(20*time.Second, 5*time.Second)

	// A connection survives a hang of a minute, so no deaf window follows.
	r.Status = connection.Status{State: connection.StateReconnecting, LastHeard: began.Add(20 * time.Second)}
	check(80*time.Second, 65*time.Second)
	r.Status.State = connection.StateConnected
	check(90*time.Second, 65*time.Second)
	r.Status = connection.Status{State: connection.StateReconnecting, LastHeard: began.Add(90 * time.Second)}
	check(94*time.Second, 69*time.Second)
	r.Status.State, r.Stats.Deaf = connection.StateConnected, r.Stats.Deaf+10*time.Second
	check(110*time.Second, 75*time.Second)
}

// Data arrives on a stale connection a moment before its state changes, and the event comes still later.
func TestReportsBeforeEventResumed(t *testing.T) {
	var h Hub
	began := time.Now()
	back := began.Add(5 * time.Second)
	r := connection.Report{Status: connection.Status{State: connection.StateReconnecting, Since: began.Add(2 * time.Second), LastHeard: began}}
	h.Complete(r, back)
	r.Status.LastHeard = back
	h.Complete(r, back)
	h.AwaitResumed()
	r.Status.State = connection.StateConnected
	h.Complete(r, back.Add(time.Second))
	h.Emit(connection.Event{Kind: connection.EventResumed})
	r.Stats.Deaf = 7 * time.Second
	if got := h.Complete(r, began.Add(r.Stats.Deaf)).Deaf; got != r.Stats.Deaf {
		t.Errorf("deaf for %v, want %v", got, r.Stats.Deaf)
	}
}

// gaveUp returns an error only if the program has not closed the client itself.
func TestGaveUp(t *testing.T) {
	last := fmt.Errorf("dial: %w", context.DeadlineExceeded)
	for _, tc := range []struct {
		why  error
		want bool
	}{
		{nil, false},
		{context.Canceled, false},
		{&connection.GaveUpError{Last: last}, true},
		{errors.New("the login is refused"), true},
	} {
		var h Hub
		h.Emit(connection.Event{Kind: connection.EventClosed, Err: tc.why})
		if got := h.Complete(connection.Report{}, time.Now()).GaveUp; (got != nil) != tc.want {
			t.Errorf("ended by %v: gave up: %v", tc.why, got)
		}
	}
}
