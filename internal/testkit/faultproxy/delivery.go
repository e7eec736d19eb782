package faultproxy

import (
	"fmt"
	"slices"
	"strings"

	"vigil/internal/base/units"
)

// Missed returns the numbers of the messages that were published with Publish to a subject matching
// pattern, and that were sent to no client. Only the last 65,536 messages are remembered.
func (p *Proxy) Missed(pattern string) []int {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.messages.missed(pattern)
}

// CheckDelivered checks that a client has received each message exactly once. ids are the numbers of the
// messages that it received, in any order. CheckDelivered returns a *WaitError if a message that was
// published with Publish to a subject matching pattern is missing or repeated, or if ids has other
// numbers.
func (p *Proxy) CheckDelivered(pattern string, ids []int) error {
	p.mu.Lock()
	defer p.mu.Unlock()
	published := p.messages.published(pattern)
	text := compare(published, ids)
	if text == "" {
		return nil
	}
	text = fmt.Sprintf("%s published to %q, %d delivered: %s", units.Count(len(published), "message"), pattern, len(ids), text)
	return p.errorLocked(text, p.openLocked(), nil)
}

// compare describes how got differs from want, for example "missing 2-4; more than once 7". It returns
// "" if both have the same numbers.
func compare(want, got []int) string {
	count := make(map[int]int)
	for _, id := range got {
		count[id]++
	}
	var missing, repeated, unknown []int
	for _, id := range want {
		switch n := count[id]; {
		case n == 0:
			missing = append(missing, id)
		case n > 1:
			repeated = append(repeated, id)
		}
		delete(count, id)
	}
	for id := range count {
		unknown = append(unknown, id)
	}
	slices.Sort(unknown)
	var parts []string
	for _, p := range []struct {
		what string
		ids  []int
	}{{"missing", missing}, {"more than once", repeated}, {"never published", unknown}} {
		if len(p.ids) > 0 {
			parts = append(parts, p.what+" "+ranges(p.ids))
		}
	}
	return strings.Join(parts, "; ")
}

// ranges formats sorted numbers as ranges, such as "1-3, 7". It writes at most 16 ranges.
func ranges(ids []int) string {
	const maxRanges = 16
	var parts []string
	for i := 0; i < len(ids); {
		j := i
		for j+1 < len(ids) && ids[j+1] == ids[j]+1 {
			j++
		}
		if len(parts) == maxRanges {
			parts = append(parts, fmt.Sprintf("and %d more", len(ids)-i))
			break
		}
		if part := fmt.Sprint(ids[i]); i == j {
			parts = append(parts, part)
		} else {
			parts = append(parts, fmt.Sprintf("%s-%d", part, ids[j]))
		}
		i = j + 1
	}
	return strings.Join(parts, ", ")
}
