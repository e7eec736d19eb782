package permit

//vigil:pure

import (
	"slices"

	"vigil/internal/protocol/subject"
)

// Subjects are allowed and denied subjects, for example those that may cross a leaf connection in one direction.
// If Allow is nil, all subjects that are not denied are allowed.
type Subjects struct {
	Allow []string `json:"allow,omitempty"`
	Deny  []string `json:"deny,omitempty"`
}

// With adds deny to the permissions of a user at the hub. The hub permits the subjects in exempt to all users.
func (s *Subjects) With(deny []string, exempt ...string) Subjects {
	result := Subjects{Deny: slices.Concat(s.Deny, deny)}
	if len(s.Allow) > 0 {
		result.Allow = slices.Concat(s.Allow, exempt)
	}
	return result
}

// Allows reports whether a published subject may cross.
func (s *Subjects) Allows(published []byte) bool {
	matches := func(pattern string) bool { return subject.Match(pattern, published) }
	return (s.Allow == nil || slices.ContainsFunc(s.Allow, matches)) && !slices.ContainsFunc(s.Deny, matches)
}

// AllowsSome reports whether some of the subjects that match a pattern may cross.
func (s *Subjects) AllowsSome(pattern string) bool {
	allowed := s.Allow == nil || slices.ContainsFunc(s.Allow, func(allow string) bool { return subject.Overlap(allow, pattern) })
	return allowed && !slices.ContainsFunc(s.Deny, func(deny string) bool { return subject.Covers(deny, pattern) })
}
