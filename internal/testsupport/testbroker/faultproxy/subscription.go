package faultproxy

//vigil:pure

import (
	"strings"
	"time"
)

// subscription is a SUB of a client, until the client ends it.
type subscription struct {
	subject, queue string
	accepted       time.Time // when the broker's answer has shown that it is in effect; zero before
	refusal        string    // the broker's -ERR, if it has refused or removed the subscription
	received       int64     // number of messages
	limit          int64     // after how many messages it ends, as UNSUB has set; 0 for no limit
}

// String returns "subject", or "subject queuegroup".
func (s *subscription) String() string { return strings.TrimSpace(s.subject + " " + s.queue) }

// isRefused reports whether the broker has refused or removed the subscription.
func (s *subscription) isRefused() bool { return s.refusal != "" }

// inEffect reports whether the subscription is known to receive messages.
func (s *subscription) inEffect() bool { return !s.accepted.IsZero() && !s.isRefused() }

// mayBeInEffect is like inEffect, but also returns true while the broker's answer is outstanding.
func (s *subscription) mayBeInEffect() bool { return !s.isRefused() }
