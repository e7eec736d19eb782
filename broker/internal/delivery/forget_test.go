package delivery

import "testing"

// Publishers keep no references to clients that have disconnected, however their
// subscriptions ended. Such a reference would keep all of the client's memory.
func TestPublisherForgetsWhoHasLeft(t *testing.T) {
	const clients = 50
	for name, end := range map[string]string{
		"with its subscriptions":          "",
		"behind an UNSUB":                 "UNSUB 1\r\nUNSUB 2\r\n",
		"behind an UNSUB of what was had": "UNSUB 1 1\r\nUNSUB 2 1\r\n",
		"behind a second CONNECT":         connectLine,
	} {
		t.Run(name, func(t *testing.T) {
			b := newTestAccount()
			pub := addClient(t, b, 1, connectLine)
			for i := range clients {
				c := addClient(t, b, uint64(i+2), connectLine+"SUB a.b 1\r\nSUB a.* q 2\r\n")
				pub.feed(t, "PUB a.b 2\r\nhi\r\n")
				if c.stats.outMsgs.Load() != 2 || len(pub.publish.stages) == 0 {
					t.Fatalf("%d messages came, through %d stages", c.stats.outMsgs.Load(), len(pub.publish.stages))
				}
				c.feed(t, end)
				c.RemoveSubs()
			}
			pub.feed(t, "PUB a.b 2\r\nhi\r\n")
			if n := len(pub.publish.stages); n != 0 {
				t.Errorf("%d clients are kept of %d that have left", n, clients)
			}
		})
	}
}
