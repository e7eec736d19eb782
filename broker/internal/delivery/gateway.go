package delivery

import (
	"bytes"
	"time"

	"vigil/internal/subject"
	"vigil/internal/wire"
)

// gatewayReplies are the reply subjects that a peer has recently sent with the prefix of a gateway.
//
// Between clusters, a request can overtake the subscription to its reply subject. So while that subscription is new,
// the reply subject gets a prefix that leads back to the requester's server. The reply must have this prefix, too.
//
// Each such reply subject is a temporary subscription of the peer, whose sid has the prefix. So the reply finds the
// peer like any other message, also from another account or a further leaf node.
type gatewayReplies struct {
	list  []gatewayReply // the oldest first
	bytes int            // the length of their sids
}

type gatewayReply struct {
	sid     []byte
	expires time.Time
}

const (
	// gatewayReplyTime is how long replies get the prefix, as in nats-server. By then, the real subscription has arrived.
	gatewayReplyTime = 2 * time.Second
	// maxGatewayReplyBytes limits gatewayReplies.bytes. It is enough for about 70,000 inboxes. Further replies have no
	// prefix, and need the real subscription.
	maxGatewayReplyBytes = 4 << 20
)

// expectGatewayReply makes the broker send messages for the subject reply to the peer, with the subject prefixed.
func (peer *Peer) expectGatewayReply(reply, prefixed []byte, now time.Time) {
	g := &peer.gatewayReplies
	// A subject with a real subscription needs no prefix, and a wrong one would take its messages away.
	isKnown := peer.client.subs.Get(prefixed) != nil || peer.client.subs.Get(reply) != nil
	isFull := g.bytes+len(prefixed) > maxGatewayReplyBytes
	if isKnown || isFull || !subject.ValidPublish(reply) || !peer.terms.Exports.Allows(reply) {
		return
	}
	g.list, g.bytes = append(g.list, gatewayReply{bytes.Clone(prefixed), now.Add(gatewayReplyTime)}), g.bytes+len(prefixed)
	peer.routes.mu.Lock()
	defer peer.routes.mu.Unlock()
	peer.addLocked(&wire.Op{Subject: reply, SID: prefixed})
}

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

// gatewaySubject returns the subject with the prefix if one of a peer's plain subscriptions is for a gateway reply.
// Otherwise it returns nil.
func gatewaySubject(plain []*Sub) []byte {
	for _, s := range plain {
		if s.SID() != s.Subject() { // they are the same after an LS+ without a queue group
			return []byte(s.SID())
		}
	}
	return nil
}
