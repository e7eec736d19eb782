package faultproxy

//vigil:pure

import (
	"slices"
	"strings"
	"time"

	"vigil/internal/protocol/subject"
)

// subscription is a SUB of a client, until the client ends it, or a pull request.
type subscription struct {
	subject, queue string
	isPull         bool      // it is a pull request, and subject is that of its PUB
	reply          string    // of the latest pull request to the same consumer
	accepted       time.Time // when the broker's answer has shown that it is in effect; zero before
	refusal        string    // the broker's -ERR or status, if it has refused or removed the subscription
	received       int64     // number of messages
	limit          int64     // after how many messages it ends, as UNSUB has set; 0 for no limit
}

// String returns "subject", or "subject queuegroup".
func (s *subscription) String() string { return strings.TrimSpace(s.subject + " " + s.queue) }

// covers reports whether s receives all messages of another subscription, which has the form of String.
func (s *subscription) covers(other string) bool {
	wanted, group, _ := strings.Cut(other, " ")
	return s.queue == group && subject.Covers(s.subject, wanted)
}

// isRefused reports whether the broker has refused or removed the subscription.
func (s *subscription) isRefused() bool { return s.refusal != "" }

// inEffect reports whether the subscription is known to receive messages.
func (s *subscription) inEffect() bool { return !s.accepted.IsZero() && !s.isRefused() }

// mayBeInEffect is like inEffect, but also returns true while the broker's answer is outstanding.
func (s *subscription) mayBeInEffect() bool { return !s.isRefused() }

// coverAll reports whether the subscriptions in subs receive all messages that those in required would
// receive, in the same queue groups. subs must be sorted.
func coverAll(subs, required []string) bool {
	return !slices.ContainsFunc(required, func(other string) bool {
		if _, same := slices.BinarySearch(subs, other); same {
			return false
		}
		wanted, group, _ := strings.Cut(other, " ")
		return !slices.ContainsFunc(subs, func(sub string) bool {
			pattern, queue, _ := strings.Cut(sub, " ")
			return queue == group && subject.Covers(pattern, wanted)
		})
	})
}
