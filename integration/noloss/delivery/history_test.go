//go:build slow

package delivery_test

import (
	"fmt"
	"slices"
	"strings"
)

const (
	publishers = 4
	branches   = 5 // number of subjects of each publisher
)

// subjectOf returns the subject of message n of publisher p.
func subjectOf(p, n int) string { return fmt.Sprintf("s.%d.p%d", n%branches, p) }

// message is message number n of publisher p.
type message struct{ p, n int }

// counts has a number for each publisher.
type counts [publishers]int

// subscription has the limits of a subscription, and the messages that it received.
//
// The messages of a publisher from may.from to before may.to may arrive: earlier ones were confirmed before the SUB was
// sent, and later ones were published after the UNSUB was confirmed. The messages from must.from to before must.to must
// arrive: they were published after the SUB was confirmed, and confirmed before the UNSUB was sent.
type subscription struct {
	name    string
	pattern string
	queue   string
	max     int // of an UNSUB right after the SUB; 0 means none
	may     bounds
	must    bounds
	copies  []message // in order of arrival
}

type bounds struct{ from, to counts }

// history has all subscriptions of a run. Each queue group has at least one member that lasts for the whole run.
type history struct {
	messages      int // of each publisher
	subscriptions []*subscription
	// unsubClearsMax is set for nats-server. At an UNSUB without a maximum, it clears the earlier maximum, and releases
	// its lock before it ends the subscription. Any number of messages can arrive in between.
	unsubClearsMax bool
}

// check returns the errors in a history.
func (h *history) check() (wrong []string) {
	groups := map[string]map[message]int{}
	for _, s := range h.subscriptions {
		wrong = append(wrong, s.check(h.unsubClearsMax)...)
		if s.queue == "" {
			continue
		}
		if groups[s.queue] == nil {
			groups[s.queue] = map[message]int{}
		}
		for _, c := range s.copies {
			groups[s.queue][c]++
		}
	}
	for queue, times := range groups {
		for p := range publishers {
			for n := range h.messages {
				switch k := times[message{p, n}]; {
				case k == 0:
					wrong = append(wrong, fmt.Sprintf("group %s: lost: message %d of %d", queue, n, p))
				case k > 1:
					wrong = append(wrong, fmt.Sprintf("group %s: duplicate: message %d of %d, %d times", queue, n, p, k))
				}
			}
		}
	}
	return wrong
}

// check returns the errors in the messages of one subscription.
func (s *subscription) check(unsubClearsMax bool) (wrong []string) {
	say := func(what string, p, n int) {
		wrong = append(wrong, fmt.Sprintf("%s: %s: message %d of %d (%s, %d of at most %d, may %v, must %v)", s.name, what, n, p, s.pattern, len(s.copies), s.max, s.may, s.must))
	}
	// If more than max messages arrived, the broker had not read the UNSUB in time. The subscription then ended when it
	// did, before the PONG.
	over := s.max > 0 && len(s.copies) > s.max
	if over && unsubClearsMax { // only a message that was confirmed before the last UNSUB is too many
		over = slices.ContainsFunc(s.copies[s.max:], func(c message) bool { return c.n < s.must.to[c.p] })
	}
	for p, got := range s.byPublisher() {
		seen := map[int]bool{}
		last := -1
		for _, n := range got {
			switch {
			case n < s.may.from[p] || n >= s.may.to[p] || !covers(s.pattern, subjectOf(p, n)),
				over && n >= s.must.from[p]:
				say("phantom", p, n)
			case seen[n]:
				say("duplicate", p, n)
			case n < last:
				say("order", p, n)
			}
			seen[n] = true
			last = max(last, n)
		}
		if s.queue != "" {
			continue // history.check checks the group as a whole
		}
		// All messages between the first and the last received one must be there, and all that had to arrive.
		from, to := s.must.from[p], s.must.to[p]
		full := s.max > 0 && len(s.copies) >= s.max
		if full {
			to = 0 // messages of other publishers may have reached the maximum
		}
		if len(got) > 0 {
			from = max(min(from, slices.Min(got)), s.may.from[p])
			to = min(max(to, slices.Max(got)), s.may.to[p])
		}
		for n := from; n < to; n++ {
			if !seen[n] && covers(s.pattern, subjectOf(p, n)) {
				say("lost", p, n)
			}
		}
	}
	return wrong
}

// byPublisher returns the numbers of each publisher's messages, in order of arrival.
func (s *subscription) byPublisher() (got [publishers][]int) {
	for _, c := range s.copies {
		got[c.p] = append(got[c.p], c.n)
	}
	return got
}

// covers reports whether a subject matches a pattern, token by token.
func covers(pattern, subject string) bool {
	want, have := strings.Split(pattern, "."), strings.Split(subject, ".")
	for k, w := range want {
		switch {
		case k >= len(have):
			return false
		case w == ">":
			return true
		case w != "*" && w != have[k]:
			return false
		}
	}
	return len(want) == len(have)
}
