package broker

import (
	"slices"

	"vigil/broker/internal/delivery"
)

// isUnsafeReply reports whether an answer to a reply subject could command JetStream. The requester chooses that subject, but
// only the responder's permissions apply to it. Consumers need their own reply subjects, which clients cannot set.
func (t *accountState) isUnsafeReply(reply []byte) bool {
	return len(reply) > 0 && !delivery.IsConsumerReply(reply) && t.leadsToJetStream(reply, nil)
}

// leadsToJetStream reports whether a message can become a command for JetStream, with the account's mappings or without
// them. path has the accounts that the message has passed.
func (t *accountState) leadsToJetStream(published []byte, path []*accountState) bool {
	isCommand := func(s []byte) bool { return delivery.IsCommand(s) || t.importsJetStream(s, path) }
	return isCommand(published) || slices.ContainsFunc(t.Destinations(published), isCommand)
}

// importsJetStream is the part of leadsToJetStream that follows the imported services.
func (t *accountState) importsJetStream(published []byte, path []*accountState) bool {
	index := t.links.Load()
	if index == nil || len(index.exporters) == 0 || len(path) > maxLinks || slices.Contains(path, t) {
		return false
	}
	return slices.ContainsFunc(index.match(published), func(l accountLink) bool {
		if !l.service {
			return false
		}
		mapped, ok := l.mapping.Append(nil, published)
		return ok && l.to.leadsToJetStream(mapped, append(path, t))
	})
}
