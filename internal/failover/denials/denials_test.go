package denials

import (
	"fmt"
	"slices"
	"testing"
)

const denied = "Permissions Violation for Subscription to "

func TestWhichSubscriptionsAreRefused(t *testing.T) {
	subs := []Sub{{1, "a", ""}, {2, "a", "q"}, {3, "a", "r"}, {4, "b", ""}, {5, "a", ""}}
	for text, want := range map[string]int{
		denied + `"a"`:                             1, // the last one is newer than the denial
		denied + `"a" using queue "q"`:             1,
		denied + `"a" using queue "q" (sid "2")`:   1,
		denied + `"a", too many tokens`:            3,
		denied + `"c"`:                             0,
		`Permissions Violation for Publish to "a"`: 0,
		"maximum subscriptions exceeded":           0,
	} {
		var s Set
		s.Add(text, 4)
		if got := s.Update(slices.Values(subs)); len(got) != want {
			t.Errorf("%s: got %q, want %d", text, got, want)
		}
		s.Update(slices.Values([]Sub{}))
		if !s.IsEmpty() {
			t.Errorf("%s: the denial outlasts its subscription", text)
		}
	}
}

func TestFloodNeedsFewPassesAndLittleMemory(t *testing.T) {
	for _, isKept := range []bool{true, false} {
		var s Set
		var subs []Sub
		visits := 0
		for i := range int64(10_000) {
			if isKept {
				subs = append(subs, Sub{Number: i, Subject: fmt.Sprint(i)})
			}
			s.Add(fmt.Sprintf(denied+`"%d"`, i), i)
			if s.NeedsUpdate() {
				s.Update(slices.Values(subs))
				visits += len(subs)
			}
		}
		if visits > 2*len(subs) || len(s.all) > len(subs)+minGrowth {
			t.Errorf("%d subscriptions: %d visits, %d denials", len(subs), visits, len(s.all))
		}
	}
}
