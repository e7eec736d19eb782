package jsapi

//vigil:pure

import (
	"slices"

	"vigil/internal/protocol/subject"
)

// Covers reports whether a stream with these subjects stores all messages that match pattern. One of the subjects
// must cover the whole pattern: "a.*" and "a.*.>" together include "a.>", but Covers returns false.
func Covers(subjects []string, pattern string) bool {
	return slices.ContainsFunc(subjects, func(s string) bool { return subject.Covers(s, pattern) })
}

// IsAllIn reports whether each message of the stream matches one of these wildcard subjects. A stream that copies or
// transforms messages can have any subject.
func (c *StreamConfig) IsAllIn(patterns ...string) bool {
	subjects := c.Subjects
	if len(subjects) == 0 || c.Transform != nil || c.IsCopy() {
		subjects = []string{">"}
	}
	return !slices.ContainsFunc(subjects, func(s string) bool { return !Covers(patterns, s) })
}

// IsEachSequenceIn reports whether the stream gives each sequence to a message that matches pattern. A mirror with a
// filter does not: it skips the sequences of the messages that it does not copy.
func (c *StreamConfig) IsEachSequenceIn(pattern string) bool {
	skips := c.Mirror != nil && (c.Mirror.Filter != "" || len(c.Mirror.Transforms) > 0)
	return !skips && c.IsAllIn(pattern)
}
