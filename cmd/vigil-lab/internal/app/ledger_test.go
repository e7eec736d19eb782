//go:build slow

package app

import (
	"testing"
	"time"
)

func TestLedger(t *testing.T) {
	at := func(second int) time.Time { return time.Unix(int64(1000+second), 0) }
	type fate struct {
		succeeded int // 0: the call failed
		arrived   []int
	}
	for name, c := range map[string]struct {
		isCall bool
		items  []fate
		want   Counts
	}{
		"all arrive":               {false, []fate{{1, []int{1}}, {3, []int{3}}}, Counts{StallMS: 2000}},
		"late, and out of order":   {false, []fate{{1, []int{9}}, {2, []int{2}}}, Counts{StallMS: 7000}},
		"a copy ends no stall":     {false, []fate{{1, []int{1, 2, 3}}, {2, nil}}, Counts{Lost: 1, Duplicated: 2, StallMS: 3000, StillStalled: true}},
		"executed, but no answer":  {true, []fate{{0, []int{2}}}, Counts{Failed: 1, StallMS: 4000, StillStalled: true}},
		"failed is not also lost":  {true, []fate{{0, nil}, {3, []int{30}}}, Counts{Failed: 1, StallMS: 3000}},
		"acknowledged, not stored": {true, []fate{{2, nil}}, Counts{Lost: 1, StallMS: 2000}},
	} {
		l := ledger{isCall: c.isCall}
		for _, it := range c.items {
			n := l.add()
			if it.succeeded > 0 {
				l.succeed(n, at(it.succeeded))
			}
			for _, second := range it.arrived {
				l.arrive(n, at(second))
			}
		}
		c.want.Sent = len(c.items)
		if got := l.count(at(0), at(4)); got != c.want {
			t.Errorf("%s: %+v, want %+v", name, got, c.want)
		}
	}
}
