//go:build slow

package randomfaults

import (
	"reflect"
	"strings"
	"testing"
	"time"
)

// example is a run with one message a second from server 1, at 0 to 4 s. Server 0 loses power at 1.5 s.
type example struct {
	history
	observation
}

// newExample takes a letter for each message.
func newExample(sent, received string) *example {
	e := &example{kind: redundant, connections: 2, lasting: receptionOf(received)}
	e.publishers = []int{1}
	e.applied = []appliedFault{{kind: powerLoss, length: time.Second, start: 1500 * time.Millisecond}}
	for i, payload := range strings.Split(sent, "") {
		e.sent = append(e.sent, message{payload: payload, server: 1, at: time.Duration(i) * time.Second})
	}
	return e
}

func receptionOf(letters string) reception { return reception{payloads: strings.Split(letters, "")} }

func TestRules(t *testing.T) {
	type changes []func(*example)
	deafUntil := func(ms int) func(*example) {
		return func(e *example) { e.windows = []window{{e.applied[0].start, time.Duration(ms) * time.Millisecond}} }
	}
	short := func(r reception) func(*example) { return func(e *example) { e.short = []reception{r} } }
	protected := func(e *example) { e.applied[0].protected = []clientKind{redundant} }
	warned := func(e *example) { e.publishersAtRisk = []time.Duration{3 * time.Second} }
	atPublisher := func(e *example) { e.applied[0].server = 1 }
	shortPause := func(e *example) { e.applied[0].kind = pause }
	equal := func(e *example) { e.load = oneValue }

	for _, c := range []struct {
		name, sent, received string
		changes              changes
		want                 rule
	}{
		{"complete", "abcde", "abcde", nil, noRule},
		{"reported gap", "abcde", "abe", changes{deafUntil(3000)}, noRule},
		{"gap despite protection", "abcde", "abe", changes{deafUntil(3000), protected}, ruleProtected},
		{"gap in a short pause", "abcde", "abe", changes{deafUntil(3000), shortPause}, ruleHarmless},
		{"window too short", "abcde", "abe", changes{deafUntil(2999)}, ruleWindowEnd},
		{"gap before the window", "abcde", "bcde", changes{deafUntil(3000)}, ruleReported},
		{"no window", "abcde", "abcd", nil, ruleReported},
		{"publisher at risk", "abcde", "abe", changes{atPublisher, warned}, noRule},
		{"publisher at risk, no warning", "abcde", "abe", changes{atPublisher}, ruleReported},
		{"warning for another server", "abcde", "abe", changes{warned}, ruleReported},
		{"publisher's server ended", "abcde", "abde", changes{func(e *example) { e.sent[2].isUnsure = true }}, noRule},
		{"twice", "abcde", "abcbde", nil, ruleOnce},
		{"out of order", "abcde", "abdce", nil, ruleOrder},
		{"equal, one more", "aaaaa", "aaaaaa", changes{equal}, noRule},
		{"equal, too many", "aaaaa", "aaaaaaa", changes{equal}, ruleCount},
		{"equal, too few", "aaaaa", "aaa", changes{equal}, ruleCount},
		{"equal, reported gap", "aaaaa", "aaa", changes{equal, deafUntil(3000)}, noRule},
		{"short subscription", "abcde", "abcde", changes{short(receptionOf("bc"))}, noRule},
		{"short subscription with a gap", "abcde", "abcde", changes{short(receptionOf("bd"))}, ruleReported},
		{"above MaxMessages", "ab", "ab", changes{short(reception{payloads: []string{"a", "b"}, maxMessages: 1})}, ruleEnd},
		{"stuck", "ab", "ab", changes{short(reception{isStuck: true})}, ruleEnd},
		{"not recovered", "ab", "ab", changes{func(e *example) { e.problem = "not protected" }}, ruleRecovery},
		{"third connection", "ab", "ab", changes{func(e *example) { e.connections = 3 }}, ruleNoLeak},
	} {
		e := newExample(c.sent, c.received)
		for _, change := range c.changes {
			change(e)
		}
		wantOnly(t, c.name, check(e.history, e.observation), c.want)
	}
}

// wantOnly checks that found has a violation of want, and of no other rule.
func wantOnly(t *testing.T, name string, found violations, want rule) {
	t.Helper()
	if want != noRule && len(found[want]) == 0 {
		t.Errorf("%s: no violation of %q", name, want)
	}
	delete(found, want)
	if len(found) > 0 {
		t.Errorf("%s: unexpected %q", name, found)
	}
}

func TestSeedFixesSchedule(t *testing.T) {
	first, again, other := newSchedule(1, 3), newSchedule(1, 3), newSchedule(2, 3)
	if !reflect.DeepEqual(first, again) || reflect.DeepEqual(first.faults, other.faults) {
		t.Errorf("got\n%v\n%v\n%v", first, again, other)
	}
}
