//go:build slow

package randomfaults

import (
	"testing"
	"time"
)

// publisherExample is a run with the messages 0 to 4, at 0 to 4 s. The clients of server 0 are cut off from 0.5 to 5.5 s.
// The publisher moves to server 1 at 2.5 s.
type publisherExample struct {
	history
	publication
}

// newPublisherExample takes the arrivals at each server. A digit is a message that arrives at once. A letter is one that
// arrives at 6 s, after the fault: "a" is message 0.
func newPublisherExample(atServers ...string) *publisherExample {
	e := &publisherExample{}
	e.applied = []appliedFault{{kind: cutClients, length: 5 * time.Second, start: 500 * time.Millisecond}}
	e.resumes = []resume{{at: 2500 * time.Millisecond, from: 0, to: 1}}
	for n := range 5 {
		e.publication.sent = append(e.publication.sent, attempt{at: time.Duration(n) * time.Second})
	}
	for _, text := range atServers {
		var arrivals []arrival
		for _, char := range text {
			a := arrival{number: int(char - '0'), at: time.Duration(char-'0') * time.Second}
			if char >= 'a' {
				a = arrival{number: int(char - 'a'), at: 6 * time.Second}
			}
			arrivals = append(arrivals, a)
		}
		e.arrivals = append(e.arrivals, arrivals)
	}
	return e
}

func TestPublisherRules(t *testing.T) {
	type changes []func(*publisherExample)
	unconfirmed := func(n int) func(*publisherExample) {
		return func(e *publisherExample) { e.resumes[0].unconfirmed = n }
	}
	paused := func(e *publisherExample) { e.applied[0].kind = pause }
	atOtherServer := func(e *publisherExample) { e.applied[0].server = 1 }
	stayed := func(e *publisherExample) { e.resumes[0].to = 0 }
	refused := func(e *publisherExample) { e.publication.sent[1].hasFailed = true }
	unobserved := func(e *publisherExample) { e.unobserved = []excuse{{at: 4 * time.Second, count: 1}} }
	stuck := func(e *publisherExample) { e.problem = "not connected" }

	for _, c := range []struct {
		name, atOld, atNew string
		changes            changes
		want               rule
	}{
		{"complete", "01234", "01234", nil, noRule},
		{"lost in a route", "012", "034", nil, noRule},
		{"reported loss", "034", "034", changes{unconfirmed(2)}, noRule},
		{"loss without a report", "0234", "0234", nil, ruleUnconfirmed},
		{"one more than reported", "034", "034", changes{unconfirmed(1)}, ruleUnconfirmed},
		{"loss after the report", "0124", "0124", changes{unconfirmed(2)}, ruleUnconfirmed},
		{"read by a server without subscribers", "0124", "0124", changes{unobserved}, noRule},
		{"one more than that server has read", "012", "012", changes{unobserved}, ruleUnconfirmed},
		{"refused by Publish", "0234", "0234", changes{refused}, noRule},
		{"twice", "01234", "011234", nil, ruleOnce},
		{"twice after a pause", "01234", "01234b", changes{paused}, ruleOnce},
		{"the old socket sends after the cut", "0234b", "0234b", changes{unconfirmed(2)}, ruleOrder},
		{"the same, seen only at the new server", "0b", "0234b", nil, ruleOrder},
		{"swapped at the old server", "02134", "01234", nil, ruleOrder},
		{"swapped after the move", "012", "01243", nil, ruleOrder},
		{"waited in a route", "01234", "034bc", nil, noRule},
		{"the same without a move", "01234", "034bc", changes{stayed}, ruleOrder},
		{"read after a pause", "0bcde", "034bc", changes{paused}, noRule},
		{"the same without a move", "0bcde", "034bc", changes{paused, stayed}, ruleOrder},
		{"another server was paused", "0bcde", "034bc", changes{paused, atOtherServer}, ruleOrder},
		{"swapped during a pause", "0", "02134", changes{paused}, ruleOrder},
		{"published after a paused server was left", "012", "0124d", changes{paused}, ruleOrder},
		{"not recovered", "01234", "01234", changes{stuck}, ruleRecovery},
	} {
		e := newPublisherExample(c.atOld, c.atNew)
		for _, change := range c.changes {
			change(e)
		}
		wantOnly(t, c.name, checkPublisher(e.history, e.publication), c.want)
	}
}
