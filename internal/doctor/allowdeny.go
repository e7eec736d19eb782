package doctor

//vigil:pure

import (
	"slices"
	"strings"

	subjects "vigil/internal/protocol/subject"
)

// This file evaluates the permissions of users and of routes.

// Subjects are allowed and denied subjects. An empty Allow allows all subjects that are not denied, and so does nil.
// An entry such as "orders.* workers" is only for that queue group. The group may have wildcards.
type Subjects struct {
	Allow []string `json:"allow"`
	Deny  []string `json:"deny"`
}

// cutQueue splits an entry. queue is "" if the entry is for all subscriptions.
func cutQueue(entry string) (pattern, queue string) {
	pattern, queue, _ = strings.Cut(entry, " ")
	return pattern, strings.TrimSpace(queue)
}

// denial returns the entry that denies all of subject in a queue group, or "". queue is "" without a group.
func (s *Subjects) denial(subject, queue string) string {
	if s == nil {
		return ""
	}
	for _, entry := range s.Deny {
		pattern, group := cutQueue(entry)
		if subjects.Covers(pattern, subject) && (group == "" || queue != "" && subjects.Covers(group, queue)) {
			return entry
		}
	}
	return ""
}

// allowsAll reports whether a subscription to subject without a queue group is allowed.
func (s *Subjects) allowsAll(subject string) bool {
	if s == nil {
		return true
	}
	return s.denial(subject, "") == "" && (len(s.Allow) == 0 || slices.ContainsFunc(s.Allow, func(entry string) bool {
		pattern, queue := cutQueue(entry)
		return queue == "" && subjects.Covers(pattern, subject)
	}))
}

// ban returns the reason why no part of subject is allowed, in any queue group. It returns "" if a part is allowed.
func (s *Subjects) ban(subject string) string {
	if s == nil {
		return ""
	}
	denied := s.denial(subject, "")
	for _, entry := range s.Allow {
		if pattern, queue := cutQueue(entry); subjects.Overlap(pattern, subject) {
			common, _ := rename(subject, pattern, "")
			if denied = s.denial(common, queue); denied == "" {
				return ""
			}
		}
	}
	switch {
	case denied != "":
		return describeEntries(denied) + " is denied"
	case len(s.Allow) > 0:
		return "only " + describeEntries(s.Allow...) + " is allowed"
	}
	return ""
}

// limits describes the entries that allow or deny only some subscriptions to subject. It returns "" if there are none.
func (s *Subjects) limits(subject string) string {
	if s == nil {
		return ""
	}
	relevant := func(entries []string) []string {
		return slices.DeleteFunc(slices.Clone(entries), func(entry string) bool {
			pattern, _ := cutQueue(entry)
			return !subjects.Overlap(pattern, subject)
		})
	}
	var texts []string
	allowed := Subjects{Allow: relevant(s.Allow)}
	// An entry with a group forbids all other groups, even if another entry allows the subject.
	namesGroup := slices.ContainsFunc(allowed.Allow, func(entry string) bool { return strings.Contains(entry, " ") })
	if namesGroup || !allowed.allowsAll(subject) {
		texts = append(texts, "only "+describeEntries(allowed.Allow...)+" is allowed")
	}
	if denied := relevant(s.Deny); len(denied) > 0 {
		texts = append(texts, describeEntries(denied...)+" is denied")
	}
	return strings.Join(texts, ", and ")
}

// describeEntries lists entries for a text. It sorts them, because a server sends them in any order.
func describeEntries(entries ...string) string {
	var texts []string
	for _, entry := range slices.Sorted(slices.Values(entries)) {
		text, queue := cutQueue(entry)
		if queue != "" {
			text += " in queue group " + queue
		}
		texts = append(texts, text)
	}
	return printableUpTo(strings.Join(texts, ", "), maxLabel)
}
