// Package denials finds the subscriptions that a server has refused for a missing permission. It is for the guard and the
// proxy, which follow the subscriptions of another library.
package denials

//vigil:pure

import (
	"iter"

	"vigil/internal/protocol/wire"
)

// minGrowth is how many denials a Set accepts at least between two passes over the subscriptions.
const minGrowth = 256

// Sub is a subscription. A later SUB has a higher Number.
type Sub struct {
	Number         int64
	Subject, Queue string
}

// Set has the denials of one connection. It compares them with the subscriptions only in Update, because one pass for
// each denial would take quadratic time. The zero value is empty.
type Set struct {
	all  map[target]denial
	kept int // by the last Update
}

type target struct {
	subject, queue string
	isAnyQueue     bool
}

type denial struct {
	text    string
	lastSub int64 // the server may allow later subscriptions, after a reload
}

// Add records an -ERR, if it denies a subscription. lastSub is the Number of the newest subscription.
func (s *Set) Add(text string, lastSub int64) (isDenial bool) {
	v, ok := wire.ErrText(text).Violation()
	if !ok || !v.IsSub || v.Subject == "" {
		return false
	}
	if s.all == nil {
		s.all = make(map[target]denial)
	}
	s.all[target{v.Subject, v.Queue, v.MayOmitQueue}] = denial{text, lastSub}
	return true
}

// IsEmpty reports whether Update would surely return nothing.
func (s *Set) IsEmpty() bool { return len(s.all) == 0 }

// NeedsUpdate reports whether the caller must call Update to limit the memory.
func (s *Set) NeedsUpdate() bool { return len(s.all) >= 2*s.kept+minGrowth }

// Update returns the server's text for each of subs that is refused. It forgets the denials of ended subscriptions.
func (s *Set) Update(subs iter.Seq[Sub]) (texts []string) {
	if s.IsEmpty() {
		return nil
	}
	inEffect := make(map[target]denial)
	for sub := range subs {
		for _, t := range [...]target{{subject: sub.Subject, queue: sub.Queue}, {subject: sub.Subject, isAnyQueue: true}} {
			if d, ok := s.all[t]; ok && sub.Number <= d.lastSub {
				inEffect[t] = d
				texts = append(texts, d.text)
				break
			}
		}
	}
	s.all, s.kept = inEffect, len(inEffect)
	return texts
}
