//go:build slow

package lab

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
)

// resumedEvent returns the event of a subscriber that is at the same server again after 5 s.
func resumedEvent(inCluster, isRevived bool) connection.Event {
	e := connection.Event{Kind: connection.EventResumed, At: time.Unix(15, 0), Server: "a", Loss: &connection.Loss{Server: "a"}}
	liveness.Outage{From: time.Unix(10, 0), To: e.At, HasSubs: true, HasPeers: inCluster, IsRevived: isRevived}.Describe(&e)
	return e
}

func TestWasKept(t *testing.T) {
	for _, inCluster := range []bool{false, true} {
		for _, isRevived := range []bool{false, true} {
			if got := wasKept(resumedEvent(inCluster, isRevived)); got != isRevived {
				t.Errorf("in a cluster %v, revived %v: got %v", inCluster, isRevived, got)
			}
		}
	}
}

// Between the resume and DeafTo, a message may arrive or not. After DeafTo, it must arrive.
func TestEndOfWindow(t *testing.T) {
	e := resumedEvent(true, true)
	before, inTail := e.DeafFrom.Add(-time.Second), e.At.Add(time.Second)
	r, c := Trace{
		Began: e.DeafFrom, Ended: e.At, End: e.At.Add(time.Minute),
		Taken: []Number{{0, before}, {1, inTail}, {2, e.DeafTo.Add(-time.Millisecond)}, {3, e.DeafTo.Add(time.Millisecond)}},
		Events: []Event{
			{Kind: EventReceived, At: before.UnixNano(), N: 0},
			{Kind: EventDeaf, At: e.At.UnixNano(), From: e.DeafFrom.UnixNano(), To: e.DeafTo.UnixNano()},
			{Kind: EventReceived, At: inTail.UnixNano(), N: 1},
		},
	}.Measure()
	if r.Missed != 2 || *r.Uncovered != 1 || *c.Contradicted != 0 {
		t.Errorf("%d missed, %d uncovered, %d contradicted; want 2, 1 and 0", r.Missed, *r.Uncovered, *c.Contradicted)
	}
}

// On a busy machine, a server answers late before the fault. The window then rightly begins early.
func TestWindowAfterALateAnswer(t *testing.T) {
	at := func(s int64) int64 { return time.Unix(s, 0).UnixNano() }
	for kind, want := range map[EventKind]int{EventSuspect: 0, EventPublished: 1} {
		_, c := Trace{
			Began: time.Unix(20, 0), Ended: time.Unix(30, 0), End: time.Unix(60, 0),
			Taken: []Number{{0, time.Unix(15, 0)}},
			Events: []Event{
				{Kind: kind, At: at(11)},
				{Kind: EventReceived, At: at(15), N: 0},
				{Kind: EventDeaf, At: at(22), From: at(10), To: at(22)},
			},
		}.Measure()
		if *c.Contradicted != want {
			t.Errorf("after the event %q, %d messages contradict the window, want %d", kind, *c.Contradicted, want)
		}
	}
}
