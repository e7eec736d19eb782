package delivery

import (
	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// trust limits what JetStream may do with a message. It depends on the way that the message has taken. Each
// subject needs some trust, see trustNeeded. A message with less does not reach JetStream here, nor any other
// server, whose JetStream could not know that way. Clients get every message.
//
// The messages of an account's own clients have mayRequest, so the usual path of a message has no check.
type trust uint8

const (
	// mayBeRead is for a delivery from a leaf node with a subject that its user may not publish. Only the readers that
	// have asked for it get it: clients, mirrors and sources.
	mayBeRead trust = iota
	// mayBeStored is for deliveries of consumers, chunks of backups, and messages from stream imports.
	mayBeStored
	// mayAnswer is for replies from other accounts, and for most messages of the broker and its streams. A client
	// chooses their subjects, without a check of its permissions.
	mayAnswer
	// mayRequest is for the messages of clients, and the requests of mirrors and sources. A service import keeps it.
	mayRequest
)

// sourceReplyPrefix begins the reply subject of a request from a mirror or source, here and in nats-server.
const sourceReplyPrefix = "$JSC.R."

// trustNeeded returns the trust that a message to a subject needs to reach all receivers.
func trustNeeded(published []byte) trust {
	switch {
	case !hasPrefix(published, "$JS"):
		return mayBeStored
	case IsConsumerReply(published), hasPrefix(published, sourceReplyPrefix), isForBucket(published):
		return mayAnswer
	case isInAPI(published):
		return mayRequest
	}
	return mayBeStored
}

// IsForJetStream reports whether a subject is one of JetStream's own, which the deliveries of consumers cannot reach.
func IsForJetStream(published []byte) bool { return trustNeeded(published) > mayBeStored }

// isInAPI reports whether s is a subject of JetStream's API, in any domain, or one for the chunks of a restore.
func isInAPI(s []byte) bool {
	return hasPrefix(s, "$JS.API.") || subject.Match("$JS.*.API.>", s) || hasPrefix(s, "$JS.SNAPSHOT.RESTORE.")
}

// IsCommand reports whether JetStream acts on a message to s: it is a request to the API, or an answer to a consumer.
func IsCommand(s []byte) bool { return hasPrefix(s, "$JS.") && (isInAPI(s) || IsConsumerReply(s)) }

// isForBucket reports whether s is the subject of a key-value or object bucket in another server's domain. It has the
// prefix of the API, but JetStream only stores the message. So a stream may republish to it.
func isForBucket(s []byte) bool {
	hasDomain := !hasPrefix(s, "$JS.API.")
	return hasDomain && (subject.Match("$JS.*.API.$KV.>", s) || subject.Match("$JS.*.API.$O.>", s))
}

// IsConsumerReply reports whether s is the reply subject of a delivery, a flow control request or a chunk of a backup.
func IsConsumerReply(s []byte) bool {
	return hasPrefix(s, "$JS.ACK.") || hasPrefix(s, "$JS.FC.") || hasPrefix(s, "$JS.SNAPSHOT.ACK.")
}

func hasPrefix(s []byte, prefix string) bool {
	return len(s) >= len(prefix) && string(s[:len(prefix)]) == prefix
}

// trustOfParticipant returns the trust of a participant's message.
func trustOfParticipant(op *wire.Op) trust {
	switch {
	case len(op.Reply) == 0:
		return mayAnswer
	case hasPrefix(op.Reply, sourceReplyPrefix):
		return mayRequest
	}
	return mayBeStored
}

// trustOf returns the trust of a message from the peer, which has the route r. A delivery has two subjects: the peer's
// permissions were checked for the destination, but streams and services act on the other one.
func (peer *Peer) trustOf(r *route, op *wire.Op) trust {
	// The peer does not know the names under which this account imports an API, so it accepts them as reply subjects.
	// A request differs from an answer only in that it has a reply subject.
	if r.links != nil && len(op.Reply) == 0 && !IsCommand(op.SID) {
		return mayAnswer
	}
	isDelivery := IsConsumerReply(op.Reply)
	if !isDelivery {
		return mayRequest
	}
	if peer.client.kind == KindLeafNode && hasSecondSubject(op) {
		leadsToService := r.links != nil && r.links.HasService()
		if leadsToService || !peer.terms.PermittedImports.Allows(op.Subject) {
			return mayBeRead
		}
	}
	return mayBeStored
}

// reaches reports whether a subscription may get a message. needed is the result of trustNeeded for its destination.
func (t trust) reaches(s *Sub, needed trust) bool {
	switch {
	case t >= needed || !s.Owner.IsParticipant():
		return true
	case streamOf(s) != "": // a stream may store requests, too: it does not carry them out
		return t >= mayBeStored
	}
	return needed == mayBeStored // the subscription is that of a mirror or source
}
