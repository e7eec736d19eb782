package delivery

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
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

	hub.send("LS+ *\r\n") // the limit of subscriptions does not count the reply
	leaf.expect("LS+ *")
	service.feed(t, "PUB inbox 1\r\nc\r\n")
	hub.expect("LMSG "+viaFar+"inbox 1", "c")

	hub.ExpireGatewayReplies(time.Now().Add(gatewayReplyTime))
	service.feed(t, "PUB inbox 1\r\nd\r\n")
	hub.expect("LMSG inbox 1", "d")
	leaf.expect("LS- inbox")
}

func TestSubscriptionOfTheRequesterEndsTheGatewayPrefix(t *testing.T) {
	const ack, longAck = "$JS.ACK.S.c.1.2.3.4.5", "$JS.ACK.domain.hash.S.c.1.2.3.4.5"
	for _, c := range []struct{ pattern, reply, prefix string }{
		{"orders", "orders", ""},
		{"_INBOX.a.*", "_INBOX.a.1", ""},
		{"$JS.ACK.S.c.*.*.*.*.*", ack, ""},
		{"$JS.ACK.domain.hash.S.c.*.*.*.*.>", longAck, ""},
		{">", "_INBOX.a.1", viaFar},
		{"_INBOX.>", "_INBOX.a.1", viaFar},
		{"_INBOX.*.*", "_INBOX.a.1", viaFar},
		{"_INBOX.*", "_INBOX.a", viaFar},
		{"$JS.ACK.S.*.>", ack, viaFar},
	} {
		interest, request := "LS+ "+c.pattern+"\r\n", "LMSG time "+viaFar+c.reply+" 0\r\n\r\n"
		for _, input := range []string{interest + request, request + interest} {
			a := newTestAccount()
			hub := joinPeer(t, a, KindHub, PeerTerms{MaxSubscriptions: 1})
			hub.expect("LS+ $LDS.own")
			hub.send(input)
			addClient(t, a, 1, connectLine+"PUB "+c.reply+" 1\r\na\r\n")
			hub.expect("LMSG "+c.prefix+c.reply+" 1", "a")
		}
	}
}

func TestGatewayPrefixOfAKnownInboxAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	hub := joinPeer(t, newTestAccount(), KindHub, PeerTerms{MaxSubscriptions: 1})
	hub.send("LS+ _INBOX.a.*\r\n")
	prefixed, n := make([]byte, 0, 100), int64(0)
	allocs := testing.AllocsPerRun(100, func() {
		n++
		prefixed = strconv.AppendInt(append(prefixed[:0], viaFar+"_INBOX.a."...), n, 10)
		hub.expectGatewayReply(prefixed[len(viaFar):], prefixed, time.Time{})
	})
	if allocs > 0 || hub.client.subs.Len() != 1 {
		t.Errorf("%v allocations for each request, and %d subscriptions", allocs, hub.client.subs.Len())
	}
}

func TestGatewayRepliesAreLimited(t *testing.T) {
	testenv.NeedAll(t)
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
