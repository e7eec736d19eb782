package experiments

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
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

// An interrupted incident ends at once. TestMain checks that no goroutine is left.
func TestIncidentInterrupted(t *testing.T) {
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

// A reader has not missed the messages that the stream stored before its start, even if a lower number arrives later.
func TestMissedByStreamReader(t *testing.T) {
	for _, c := range []struct {
		received []int // the first of them arrives between the publication of 3 and 4
		missed   int
	}{
		{[]int{3, 0, 4, 5, 6}, 0},
		{[]int{0, 4, 5, 6}, 0},
		{[]int{3, 0, 5, 6}, 1},
		{[]int{3}, 3},
	} {
		trace := lab.Trace{Began: time.Unix(45, 0), Ended: time.Unix(100, 0), End: time.Unix(200, 0)}
		for n := range 7 {
			trace.Taken = append(trace.Taken, lab.Number{N: n, At: time.Unix(int64(10*n), 0)})
		}
		for k, n := range c.received {
			trace.Events = append(trace.Events, lab.Event{Kind: lab.EventReceived, N: n, At: time.Unix(int64(35+10*k), 0).UnixNano()})
		}
		r := measure(&lab.ClientProcess{Contender: lab.Contender{Streams: true}, Trace: trace})
		if r.Missed != c.missed {
			t.Errorf("received %v: %d missed, want %d", c.received, r.Missed, c.missed)
		}
	}
}
