package delivery

import "testing"

// A slow consumer keeps its subscriptions until its next turn.
func TestClosedClientGetsNoCopies(t *testing.T) {
	a := newTestAccount()
	subscriber := addClient(t, a, 1, "SUB orders 1\r\nSUB > 2\r\n")
	publisher := addClient(t, a, 2, "PUB orders 3\r\none\r\n")
	subscriber.Out.Discard()
	publisher.feed(t, "PUB orders 3\r\ntwo\r\n")
	if n := subscriber.Traffic().OutMsgs; n != 2 {
		t.Errorf("%d copies were made, want only the 2 of the first message", n)
	}
}
