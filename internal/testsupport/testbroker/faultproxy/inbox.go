package faultproxy

//vigil:pure

import "strings"

const (
	defaultInboxPrefix = "_INBOX."
	// maxInboxPrefixes is the maximum number of prefixes that are remembered. Programs have few.
	maxInboxPrefixes = 1024
	// minRandomToken is the length from which a token may be random. Client libraries use 22 characters or more.
	minRandomToken = 20
)

// inboxPrefixes are the prefixes that clients use for inboxes in place of _INBOX, each with its final dot.
// A client does not announce its prefix, so the proxy takes it from the reply subjects of its requests.
type inboxPrefixes map[string]bool

// learn adds the prefix of a reply subject of the form PREFIX.RANDOM or PREFIX.RANDOM.TOKEN.
func (known inboxPrefixes) learn(reply string) {
	if reply == "" || len(known) >= maxInboxPrefixes {
		return
	}
	if prefix, ok := inboxPrefix(reply); ok {
		known[prefix] = true
	}
}

// isInbox reports whether the subject of a subscription is an inbox.
func (known inboxPrefixes) isInbox(subject string) bool {
	if strings.HasPrefix(subject, defaultInboxPrefix) {
		return true
	}
	prefix, ok := inboxPrefix(subject)
	return ok && known[prefix]
}

// inboxPrefix returns the part of a subject before its random token, which must be one of the last two.
func inboxPrefix(subject string) (prefix string, ok bool) {
	tokens := strings.Split(subject, ".")
	for i := max(1, len(tokens)-2); i < len(tokens); i++ {
		if looksRandom(tokens[i]) {
			return strings.Join(tokens[:i], ".") + ".", true
		}
	}
	return "", false
}

// looksRandom reports whether a token is long, and has a digit or a capital letter.
func looksRandom(token string) bool {
	isDigitOrCapital := func(r rune) bool { return '0' <= r && r <= '9' || 'A' <= r && r <= 'Z' }
	return len(token) >= minRandomToken && strings.ContainsFunc(token, isDigitOrCapital)
}
