//go:build slow

package endings

import (
	"slices"
	"testing"

	"vigil/connection"
)

func TestUncounted(t *testing.T) {
	report := func(kind connection.EventKind, unconfirmed int64, lastMessage int) event {
		loss := &connection.Loss{Cause: connection.CauseHostGone}
		return event{connection.Event{Kind: kind, Loss: loss, Unconfirmed: connection.Tally{Messages: unconfirmed}}, lastMessage}
	}
	lost, closed := report(connection.EventLost, 3, 3), report(connection.EventClosed, 3, 3)
	for name, c := range map[string]struct {
		account account
		want    []int
	}{
		"Lost counts":                      {account{events: []event{lost}}, nil},
		"Closed counts":                    {account{events: []event{closed}}, nil},
		"an error counts too few":          {account{left: 2}, []int{3}},
		"Resumed replaces Lost":            {account{events: []event{lost, report(connection.EventResumed, 1, 3)}}, []int{2, 3}},
		"an event counts no later message": {account{events: []event{report(connection.EventLost, 3, 2)}}, []int{3}},
		"Confirmed must send again":        {account{resends: true, events: []event{lost}}, []int{1, 2, 3}},
		"Close must not return nil":        {account{hasReturnedNil: true, events: []event{lost, closed}}, []int{1, 2, 3}},
	} {
		if got := c.account.uncounted([]int{1, 2, 3}); !slices.Equal(got, c.want) {
			t.Errorf("%s: uncounted %v, want %v", name, got, c.want)
		}
	}
}

func TestCheck(t *testing.T) {
	p := program{steps: []step{{action: echo, messages: []int{1}}, {action: drain}}}
	once, twice, echoed := map[int]int{1: 1}, map[int]int{1: 2}, []int{1}
	reference := outcome{arrivals: once, received: echoed}
	silent, honest := []account{{accepted: echoed}}, []account{{accepted: echoed, left: 1}}
	for name, c := range map[string]struct {
		outcome outcome
		want    []rule
	}{
		"like the reference":          {reference, nil},
		"Drain misses an echo":        {outcome{arrivals: once}, []rule{ruleDelivered}},
		"a counted loss":              {outcome{accounts: honest, received: echoed}, []rule{ruleDelivered}},
		"a counted loss at the limit": {outcome{accounts: honest, endTook: closeLimit}, nil},
		"a silent loss at the limit":  {outcome{accounts: silent, received: echoed, endTook: closeLimit}, []rule{ruleDelivered, ruleCounted}},
		"a copy before the reply":     {outcome{arrivals: twice, answered: twice, received: echoed}, nil},
		"a copy after the reply":      {outcome{arrivals: twice, answered: once, received: echoed}, []rule{ruleOnce}},
	} {
		var got []rule
		for _, v := range check(p, c.outcome, reference) {
			got = append(got, v.rule)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("%s: breaks %q, want %q", name, got, c.want)
		}
	}
}
