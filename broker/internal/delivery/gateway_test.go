package delivery

import (
	"fmt"
	"strings"
	"testing"
	"time"
)

const viaFar = "_GR_.123456.abcdef."

func TestRepliesGetTheGatewayPrefix(t *testing.T) {
	a := newTestAccount()
	service := addClient(t, a, 1, connectLine+"PUB inbox 0\r\n\r\n") // caches a route without subscribers
	hub, leaf := joinPeer(t, a, KindHub, PeerTerms{MaxSubscriptions: 1}), joinPeer(t, a, KindLeafNode, PeerTerms{})
	hub.expect("LS+ $LDS.own")
	leaf.expect("LS+ $LDS.own")

	hub.send("LMSG time " + viaFar + "inbox 0\r\n\r\nLS- " + viaFar + "inbox\r\n")
	leaf.expect("LS+ inbox")
	service.feed(t, "PUB inbox 1\r\na\r\n")
	leaf.send("LMSG inbox 1\r\nb\r\n")
	hub.expect("LMSG "+viaFar+"inbox 1", "a", "LMSG "+viaFar+"inbox 1", "b")

	hub.send("LS+ inbox\r\n") // the limit of subscriptions does not count the reply
	service.feed(t, "PUB inbox 1\r\nc\r\n")
	hub.expect("LMSG "+viaFar+"inbox 1", "c")

	hub.ExpireGatewayReplies(time.Now().Add(gatewayReplyTime))
	service.feed(t, "PUB inbox 1\r\nd\r\n")
	hub.expect("LMSG inbox 1", "d")
	hub.send("LS- inbox\r\n")
	leaf.expect("LS- inbox")
}

func TestGatewayRepliesAreLimited(t *testing.T) {
	var terms PeerTerms
	terms.Exports.Deny = []string{"secret"}
	leaf := joinPeer(t, newTestAccount(), KindLeafNode, terms)
	for _, reply := range []string{"secret", ">", "a.*", "a..b"} {
		leaf.send("LMSG time " + viaFar + reply + " 0\r\n\r\n")
		if leaf.client.subs.Len() > 0 {
			t.Fatalf("the reply subject %s has become a subscription", reply)
		}
	}
	long := strings.Repeat("x", 32<<10)
	for i := range 2 * maxGatewayReplyBytes / len(long) {
		leaf.send(fmt.Sprintf("LMSG time %s%s.%d 0\r\n\r\n", viaFar, long, i))
	}
	if leaf.subBytes == 0 || leaf.subBytes > maxGatewayReplyBytes {
		t.Errorf("the replies have %d bytes", leaf.subBytes)
	}
	leaf.ExpireGatewayReplies(time.Now().Add(gatewayReplyTime))
	if leaf.subBytes != 0 || leaf.gatewayReplies.bytes != 0 {
		t.Errorf("%d and %d bytes are left", leaf.subBytes, leaf.gatewayReplies.bytes)
	}
}
