package subject

//vigil:pure

import (
	"fmt"
	"strings"
)

// Error is the error for an invalid subject or wildcard subject.
type Error struct {
	Subject string // the invalid subject
	Reason  string // the end of a sentence: "contains a space at byte 1"
}

// Error returns a sentence such as: subject "a b": contains a space at byte 1.
func (e *Error) Error() string {
	return fmt.Sprintf("subject %q: %s", e.Subject, e.Reason)
}

// Check returns nil if subject is valid for a message: see [ValidPublish]. Otherwise it returns an [*Error]
// that names the first mistake.
func Check(subject string) error {
	if isPlain(subject) {
		return nil
	}
	return newError(subject, false)
}

// isPlain returns true for almost all valid subjects: those whose tokens have no special characters. It
// takes half the time of check. If it returns false, call check: the subject may still be valid, such
// as "foo*".
func isPlain(s string) bool {
	start := 0 // index of the current token
	for i := range len(s) {
		if !special[s[i]] {
			continue
		}
		if s[i] != '.' || i == start {
			return false
		}
		start = i + 1
	}
	return start < len(s)
}

// special has the characters that may end a token or make it invalid.
var special = [256]bool{' ': true, '\t': true, '\r': true, '\n': true, '*': true, '>': true, '.': true}

// CheckPattern returns nil if pattern is valid for a subscription: see [ValidSubscribe]. Otherwise it
// returns an [*Error] that names the first mistake.
func CheckPattern(pattern string) error { return newError(pattern, true) }

// fault is the rule that a subject breaks.
type fault uint8

const (
	valid fault = iota
	emptySubject
	emptyToken
	space
	wildcard            // in a subject to publish to
	fullWildcardNotLast // ">" is not the last token
)

// check returns the first fault of s, and the index of the byte with the fault. It implements the
// grammar in the package comment.
func check[T Text](s T, allowWildcards bool) (fault, int) {
	if len(s) == 0 {
		return emptySubject, 0
	}
	index := 0                         // where token begins in s
	for rest, more := s, true; more; { // for each token
		var token T
		token, rest, more = Cut(rest)
		if len(token) == 0 {
			return emptyToken, index
		}
		if i := indexSpace(token); i >= 0 {
			return space, index + i
		}
		if isWildcard(token) {
			if !allowWildcards {
				return wildcard, index
			}
			if token[0] == fullWildcard && more {
				return fullWildcardNotLast, index
			}
		}
		index += len(token) + 1
	}
	return valid, 0
}

// indexSpace returns the index of the first space, tab, CR or LF in token, or -1.
func indexSpace[T Text](token T) int {
	for i := range len(token) {
		switch token[i] {
		case ' ', '\t', '\r', '\n':
			return i
		}
	}
	return -1
}

// newError returns an error that describes the first fault of s, or nil if s is valid.
func newError(s string, allowWildcards bool) error {
	fault, index := check(s, allowWildcards)
	var reason string
	switch fault {
	case valid:
		return nil
	case emptySubject:
		reason = "is empty"
	case emptyToken:
		reason = fmt.Sprintf("has an empty token at byte %d", index)
	case space:
		reason = fmt.Sprintf("contains %s at byte %d", spaceNames[s[index]], index)
	case wildcard:
		reason = fmt.Sprintf("has the wildcard %c at byte %d, which only a subscription may have", s[index], index)
	case fullWildcardNotLast:
		reason = fmt.Sprintf("has the wildcard > at byte %d, which may only be the last token", index)
	}
	// The error has a copy of the subject. Without the copy, the compiler would move every caller's
	// subject to the heap.
	return &Error{Subject: strings.Clone(s), Reason: reason}
}

var spaceNames = map[byte]string{
	' ':  "a space",
	'\t': "a tab",
	'\r': "a carriage return",
	'\n': "a line feed",
}
