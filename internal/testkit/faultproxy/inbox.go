package faultproxy

//vigil:pure

import "strings"

const (
	// defaultInboxPrefix has no dot, because prefixes such as _INBOX_billing are common.
	defaultInboxPrefix = "_INBOX"
	// maxInboxPrefixes is the maximum number of prefixes that are remembered. Programs have few.
	maxInboxPrefixes = 1024
	// maxReplies is the maximum number of reply subjects that are remembered. Later ones are not learned.
	maxReplies = 1 << 16
	// minRandomToken is the length from which a token may be random. Client libraries use 22 characters or more.
	minRandomToken = 20
)

// inboxes recognizes the inboxes of clients that use another prefix than _INBOX. A client does not announce
// its prefix, so the proxy takes it from the reply subjects of its requests. Copies share their maps.
type inboxes struct {
	prefixes map[string]bool
	replies  map[string]bool // of the form PREFIX.RANDOM.TOKEN
}

func newInboxes() inboxes {
	return inboxes{prefixes: make(map[string]bool), replies: make(map[string]bool)}
}

// learn adds a reply subject of the form PREFIX.RANDOM or PREFIX.RANDOM.TOKEN.
func (known inboxes) learn(reply string) {
	if reply == "" || strings.HasPrefix(reply, defaultInboxPrefix) {
		return
	}
	prefix, last, ok := cutRandom(reply)
	if !ok {
		return
	}
	if len(known.prefixes) < maxInboxPrefixes {
		known.prefixes[prefix] = true
	}
	if last != "" && len(known.replies) < maxReplies {
		known.replies[reply] = true
	}
}

// isInbox reports whether the subject of a subscription is an inbox. A known prefix is not enough:
// devices.ID.commands is no inbox, even if devices.ID.replies is one.
func (known inboxes) isInbox(subject string) bool {
	if strings.HasPrefix(subject, defaultInboxPrefix) || known.replies[subject] {
		return true
	}
	prefix, last, ok := cutRandom(subject)
	return ok && known.prefixes[prefix] && (last == "" || last == "*")
}

// cutRandom returns the parts of a subject before and after its random token, which must be one of the last two.
func cutRandom(subject string) (prefix, last string, ok bool) {
	tokens := strings.Split(subject, ".")
	for i := max(1, len(tokens)-2); i < len(tokens); i++ {
		if looksRandom(tokens[i]) {
			return strings.Join(tokens[:i], "."), strings.Join(tokens[i+1:], "."), true
		}
	}
	return "", "", false
}

// looksRandom reports whether a token is long, and has a digit or a capital letter.
func looksRandom(token string) bool {
	isDigitOrCapital := func(r rune) bool { return '0' <= r && r <= '9' || 'A' <= r && r <= 'Z' }
	return len(token) >= minRandomToken && strings.ContainsFunc(token, isDigitOrCapital)
}
