package proxy

import (
	"testing"
	"time"

	"vigil/connection"
	"vigil/internal/failover/liveness"
)

func second(n int64) time.Time { return time.Unix(n, 0) }

func TestEqualClientsGetTheEarliestDeafWindow(t *testing.T) {
	all, orders := make(absentees), identity{Name: "orders"}
	for _, from := range []int64{5, 3, 4} {
		all.add(orders, &gap{outage: liveness.Outage{From: second(from)}}, second(9))
	}
	if g := all.take(identity{Name: "other"}); g != nil {
		t.Errorf("another client got %v", g)
	}
	for range 3 {
		if g := all.take(orders); g == nil || g.outage.From != second(3) {
			t.Fatalf("got %v, want a window from second 3", g)
		}
	}
	if g := all.take(orders); g != nil || len(all) > 0 {
		t.Errorf("a fourth client got %v; left: %v", g, all)
	}
	all.add(orders, &gap{outage: liveness.Outage{From: second(20)}}, second(22))
	if g := all.take(orders); g.outage.From != second(20) {
		t.Errorf("the next window begins at %v", g.outage.From)
	}
}

func TestAbsentClientIsForgottenOnlyWhileAServerAnswers(t *testing.T) {
	for name, c := range map[string]struct {
		state      connection.State
		since, now int64
		want       int
	}{
		"too early":         {connection.StateConnected, 0, 120, 0},
		"the first":         {connection.StateConnected, 0, 121, 1},
		"both":              {connection.StateConnected, 0, 131, 2},
		"no server":         {connection.StateReconnecting, 0, 999, 0},
		"a server at last":  {connection.StateConnected, 990, 999, 0},
		"a server for long": {connection.StateConnected, 970, 999, 2},
	} {
		all, gone := make(absentees), 0
		all.add(identity{}, new(gap), second(100))
		all.add(identity{}, new(gap), second(110))
		all.forget(second(c.now), connection.Status{State: c.state, Since: second(c.since)}, func(identity, *gap) { gone++ })
		if left := len(all[identity{}].gaps); gone != c.want || left != 2-c.want || left == 0 && len(all) > 0 {
			t.Errorf("%s: %d forgotten, want %d; left: %v", name, gone, c.want, all)
		}
	}
}
