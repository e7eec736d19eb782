package subject

//vigil:pure

// Text is the type of a subject: a string from a user, or a part of a read buffer.
type Text interface{ ~string | ~[]byte }

const (
	partialWildcard = '*' // as a whole token, it matches exactly one token
	fullWildcard    = '>' // as the last token, it matches one or more tokens
)

// ValidPublish reports whether s is a valid subject for a message: it has no empty token, no space and
// no wildcard.
func ValidPublish[T Text](s T) bool {
	fault, _ := check(s, false)
	return fault == valid
}

// ValidSubscribe reports whether s is a valid pattern for a subscription: it has no empty token and no
// space, and ">" is only its last token.
func ValidSubscribe[T Text](s T) bool {
	fault, _ := check(s, true)
	return fault == valid
}

// HasWildcard reports whether a token of s is a wildcard.
func HasWildcard[T Text](s T) bool {
	for more := true; more; {
		var token T
		token, s, more = Cut(s)
		if isWildcard(token) {
			return true
		}
	}
	return false
}

// Cut cuts s around its first dot. more is false if there is no dot. This loop returns every token,
// including empty ones:
//
//	for more := true; more; {
//		token, s, more = subject.Cut(s)
//		...
//	}
func Cut[T Text](s T) (token, rest T, more bool) {
	for i := range len(s) {
		if s[i] == '.' {
			return s[:i], s[i+1:], true
		}
	}
	return s, s[len(s):], false
}

// Match reports whether a subscription to pattern receives messages to subject. In subject, "*" and
// ">" are ordinary tokens. A subject or pattern with an empty token, and a pattern with ">" before its
// end, match nothing.
func Match[P, S Text](pattern P, subject S) bool {
	for {
		// Compare the first token of the pattern, want, with the first token of the subject.
		want, restWanted, moreWanted := Cut(pattern)
		token, rest, more := Cut(subject)
		if len(want) == 1 && want[0] == fullWildcard {
			return !moreWanted && !hasEmptyToken(subject)
		}
		if len(token) == 0 || !matchToken(want, token) {
			return false
		}
		if !moreWanted || !more {
			return moreWanted == more
		}
		pattern, subject = restWanted, rest
	}
}

// matchToken reports whether a token of a pattern, except ">", matches a token of a subject.
func matchToken[P, S Text](want P, token S) bool {
	if len(want) == 1 && want[0] == partialWildcard {
		return true
	}
	return string(want) == string(token)
}

func isWildcard[T Text](token T) bool {
	return len(token) == 1 && (token[0] == partialWildcard || token[0] == fullWildcard)
}

func hasEmptyToken[T Text](s T) bool {
	previous := byte('.') // the byte before s[i]
	for i := range len(s) {
		if s[i] == '.' && previous == '.' {
			return true
		}
		previous = s[i]
	}
	return previous == '.'
}
