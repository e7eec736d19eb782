package delivery

import (
	"bytes"
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/sublist"
	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
)

// gatewayReplies are the reply subjects that a peer has recently sent with the prefix of a gateway.
//
// Between clusters, a request can overtake the subscription to its reply subject. So while that subscription is new,
// the reply subject gets a prefix that leads back to the requester's server. The reply must have this prefix, too.
//
// Each such reply subject is a temporary subscription of the peer, whose sid has the prefix. So the reply finds the
// peer like any other message, also from another account or a further leaf node.
//
// The prefix is used only until the requester's own subscription has arrived, because it has costs. The temporary
// subscription allocates, and takes the table's write lock. And the requester's server sends a reply with the prefix back
// through the gateways, so a subscriber of > here gets it twice. As in nats-server, the prefix cannot be checked: a wrong one
// takes the subject away from the peer's wider subscriptions and queue groups, but not from any other receiver.
type gatewayReplies struct {
	list  []gatewayReply          // the oldest first
	bytes int                     // the length of their sids
	found sublist.Match[Endpoint] // a buffer for needsPrefix
}

type gatewayReply struct {
	sid     []byte
	expires time.Time
}

const (
	// gatewayReplyTime is the longest time for which replies get the prefix, as in nats-server. By then, the real subscription has arrived.
	gatewayReplyTime = 2 * time.Second
	// maxGatewayReplyBytes limits gatewayReplies.bytes. It is enough for about 70,000 inboxes. Further replies have no
	// prefix, and need the real subscription.
	maxGatewayReplyBytes = 4 << 20
)

// expectGatewayReply makes the broker send messages for the subject reply to the peer, with the subject prefixed.
func (peer *Peer) expectGatewayReply(reply, prefixed []byte, now time.Time) {
	g := &peer.gatewayReplies
	isKnown := peer.client.subs.Get(prefixed) != nil
	isFull := g.bytes+len(prefixed) > maxGatewayReplyBytes
	if isKnown || isFull || !subject.ValidPublish(reply) || !peer.needsPrefix(reply) {
		return
	}
	g.list, g.bytes = append(g.list, gatewayReply{bytes.Clone(prefixed), now.Add(gatewayReplyTime)}), g.bytes+len(prefixed)
	peer.routes.mu.Lock()
	defer peer.routes.mu.Unlock()
	peer.addLocked(&wire.Op{Subject: reply, SID: prefixed})
}

// needsPrefix reports whether the peer may get a reply, and lacks the requester's subscription for it. It needs no lock,
// because only the read loop changes the peer's subscriptions.
func (peer *Peer) needsPrefix(reply []byte) bool {
	found := &peer.gatewayReplies.found
	defer found.Reset()
	peer.router.Find(reply, found)
	return !slices.ContainsFunc(found.Plain, isOfRequester) && peer.terms.Exports.Allows(reply)
}

// replyWildcards are the ends of the subscriptions for replies: those of a consumer for its acks, and a client's inbox.
var replyWildcards = [...]string{".*.*.*.*.*", ".*.*.*.*.>", ".*"}

// isOfRequester reports whether a peer's subscription that matches a reply subject is the requester's own. A wider one, such
// as > or _INBOX.*, may belong to an observer in the nearer cluster, and does not show that a reply would reach the requester.
func isOfRequester(s *Sub) bool {
	if isGatewayReply(s) {
		return false
	}
	for _, end := range replyWildcards {
		if start, found := strings.CutSuffix(s.Subject(), end); found {
			return strings.Contains(start, ".") && !subject.HasWildcard(start)
		}
	}
	return !subject.HasWildcard(s.Subject())
}

// isGatewayReply reports whether a peer's plain subscription is a temporary one. After an LS+, the sid is the subject.
func isGatewayReply(s *Sub) bool { return s.SID() != s.Subject() }

// ExpireGatewayReplies ends the use of the prefixes that are too old. Call it for each batch. If it is late, replies
// still arrive.
func (peer *Peer) ExpireGatewayReplies(now time.Time) {
	g := &peer.gatewayReplies
	for len(g.list) > 0 && !now.Before(g.list[0].expires) {
		sid := g.list[0].sid
		reply, _ := wire.CutGatewayPrefix(sid)
		peer.Unsubscribe(&wire.Op{Subject: reply, SID: sid})
		g.bytes -= len(sid)
		g.list[0] = gatewayReply{}
		g.list = g.list[1:]
	}
}

// gatewaySubject returns the subject with the prefix if one of a peer's plain subscriptions is for a gateway reply,
// and none is the requester's own. Otherwise it returns nil.
func gatewaySubject(plain []*Sub) []byte {
	i := slices.IndexFunc(plain, isGatewayReply)
	if i < 0 || slices.ContainsFunc(plain, isOfRequester) {
		return nil
	}
	return []byte(plain[i].SID())
}
