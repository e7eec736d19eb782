//go:build slow

package delivery_test

import (
	"slices"
	"strings"
	"testing"
)

// kinds are the kinds of subscriptions in a run.
var kinds = map[string]func(s *subscription) bool{
	"stable":          func(s *subscription) bool { return s.queue == "" && !restless(s) },
	"restless":        func(s *subscription) bool { return s.queue == "" && restless(s) && s.max == 0 },
	"limited":         func(s *subscription) bool { return s.queue == "" && restless(s) && s.max > 0 },
	"stable member":   func(s *subscription) bool { return s.queue != "" && !restless(s) },
	"restless member": func(s *subscription) bool { return s.queue != "" && restless(s) },
}

func restless(s *subscription) bool { return strings.HasPrefix(s.name, "restless") }

// mutants change the message at index k. follow is the index of the next message of the same publisher. words are the
// possible errors: an additional message is a phantom if the subscription has a maximum.
var mutants = map[string]struct {
	forge func(copies []message, k, follow int) []message
	words []string
}{
	"drop":      {func(c []message, k, _ int) []message { return slices.Delete(c, k, k+1) }, []string{"lost"}},
	"duplicate": {func(c []message, k, _ int) []message { return slices.Insert(c, k, c[k]) }, []string{"duplicate", "phantom"}},
	"late twin": {func(c []message, k, _ int) []message { return append(c, c[k]) }, []string{"duplicate", "phantom"}},
	"swap":      {func(c []message, k, follow int) []message { c[k], c[follow] = c[follow], c[k]; return c }, []string{"order"}},
	"phantom":   {func(c []message, k, _ int) []message { return slices.Insert(c, k, message{c[k].p, 1 << 30}) }, []string{"phantom"}},
	"stranger": {func(c []message, k, _ int) []message {
		c[k].p = (c[k].p + 1) % publishers
		return c
	}, []string{"phantom", "duplicate", "order", "lost"}},
}

// One changed message in a whole run is found, in every kind of subscription.
func TestMutants(t *testing.T) {
	h := record(t, brokers["vigil"](t), 1500, 1)
	if wrong := h.check(); len(wrong) > 0 {
		t.Fatalf("the unchanged history has errors: %s", wrong[0])
	}
	for kind, is := range kinds {
		s, k, follow := eligible(h, is)
		if s == nil {
			t.Errorf("no %s subscription has three messages of a publisher: the run was too short", kind)
			continue
		}
		for name, m := range mutants {
			forged := *s
			forged.copies = m.forge(slices.Clone(s.copies), k, follow)
			spans := []*subscription{&forged}
			for _, member := range h.subscriptions { // the other subscriptions matter only if they are in its queue group
				if member != s && s.queue != "" && member.queue == s.queue {
					spans = append(spans, member)
				}
			}
			wrong := strings.Join((&history{messages: h.messages, subscriptions: spans}).check(), "\n")
			if !slices.ContainsFunc(m.words, func(w string) bool { return strings.Contains(wrong, ": "+w) }) {
				t.Errorf("%s in a %s subscription is not found (%q)", name, kind, wrong)
			}
		}
	}
}

// eligible returns a subscription of this kind with three messages of one publisher. k is the index of the second one,
// and follow that of the third.
func eligible(h *history, is func(*subscription) bool) (s *subscription, k, follow int) {
	for _, s := range h.subscriptions {
		if !is(s) {
			continue
		}
		var places [publishers][]int
		for at, c := range s.copies {
			places[c.p] = append(places[c.p], at)
			if got := places[c.p]; len(got) == 3 {
				return s, got[1], got[2]
			}
		}
	}
	return nil, 0, 0
}
