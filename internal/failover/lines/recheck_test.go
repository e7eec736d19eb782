package lines

import (
	"slices"
	"testing"
	"time"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/failover/merge"
)

// On a busy machine, both servers answer after RecheckWait. The old one is first, so its line stays.
func TestLateRecheck(t *testing.T) {
	// A cut that is over can have each of these causes.
	for _, cause := range []connection.Cause{connection.CauseHostGone, connection.CauseStalled, connection.CauseFrozen} {
		t.Run(cause.String(), func(t *testing.T) { checkLateRecheck(t, cause) })
	}
}

func checkLateRecheck(t *testing.T, cause connection.Cause) {
	old := Server{Address: "a", ID: "A", Cluster: "c"}
	other := Server{Address: "b", ID: "B", Cluster: "c"}
	m := New(Config{})
	now := time.Unix(1e9, 0)
	var actions []Action
	step := func(e Event) {
		e.At = now
		e.Facts.RecheckWait = RecheckWait(0)
		e.Facts.Lines[merge.Own].Server = old
		more, _ := m.Step(now, e)
		actions = append(actions, more...)
	}
	index := func(kind ActionKind) int {
		return slices.IndexFunc(actions, func(a Action) bool { return a.Kind == kind })
	}
	step(Event{Kind: Opened})
	loss := &connection.Loss{Cause: cause, At: now.Add(2 * time.Second)}
	loss.Evidence.LastHeard = now
	now = loss.At
	step(Event{Kind: Stale, Loss: loss})

	now = now.Add(4 * RecheckWait(0))
	if i := index(Recheck); i >= 0 && now.Before(actions[i].At) {
		step(Event{Kind: Rechecked, Loss: loss, Server: old})
	}
	step(Event{Kind: Found, Server: other})
	if index(CloseOwn) >= 0 {
		t.Error("the line to a server that answers was closed")
	}
}

func TestRecheckTime(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name                       string
		cause                      connection.Cause
		silence, probing, sinceAck time.Duration
		want                       time.Duration // after the loss
	}{
		{"idle", connection.CauseHostGone, 1800 * ms, 900 * ms, 1800 * ms, 0},
		{"publisher", connection.CauseHostGone, 1800 * ms, 900 * ms, 1000 * ms, 500 * ms},
		{"one direction", connection.CauseUnheard, 1800 * ms, 900 * ms, 1000 * ms, 500 * ms},
		{"pause", connection.CauseFrozen, 1800 * ms, 900 * ms, 10 * ms, 0},
		{"cut in a pause", connection.CauseHostGone, 1800 * ms, 900 * ms, 300 * ms, 600 * ms},
		{"slow heartbeat", connection.CauseHostGone, 9000 * ms, 4500 * ms, 4500 * ms, 0},
		{"fast heartbeat", connection.CauseHostGone, 450 * ms, 250 * ms, 300 * ms, 150 * ms},
		{"fast heartbeat after an upload", connection.CauseHostGone, 9000 * ms, 225 * ms, 450 * ms, 0},
	} {
		now := time.Unix(1e9, 0)
		loss := &connection.Loss{
			Cause:    tt.cause,
			At:       now,
			Evidence: heartbeat.Evidence{Silence: tt.silence, Probes: 3, FirstProbe: now.Add(-tt.probing)},
			TCP:      connection.TCPEvidence{Known: true, SinceAck: tt.sinceAck},
		}
		if got := max(0, recheckTime(loss).Sub(now)); got != tt.want {
			t.Errorf("%s: the recheck begins %v after the loss, want %v", tt.name, got, tt.want)
		}
	}
}
