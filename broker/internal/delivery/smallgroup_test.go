package delivery

import (
	"strings"
	"testing"
)

// While a publisher has targets for the members of a small group, it still notices each change of the group.
func TestSmallGroup(t *testing.T) {
	const total = 6000
	b := newTestAccount()
	pub := addClient(t, b, 1, connectLine)
	var members []*testClient
	for i := range 4 {
		members = append(members, addClient(t, b, uint64(i+2), connectLine))
	}
	// expect publishes, and compares the messages of each member with want. A share of total need not be exact.
	expect := func(step string, want ...int64) {
		t.Helper()
		for range total / 500 {
			pub.feed(t, strings.Repeat("PUB a 1\r\nx\r\n", 500))
		}
		var sum int64
		for i, m := range members {
			got := m.stats.outMsgs.Swap(0)
			if sum += got; got != want[i] && (want[i] < total/4 || got < want[i]*3/4 || got > want[i]*5/4) {
				t.Errorf("%s: member %d got %d messages, want %d", step, i, got, want[i])
			}
		}
		r := pub.publish.cache["a"]
		if sum != total || len(r.small.members) == 0 || pub.publish.cacheBytes != r.cost {
			t.Errorf("%s: %d messages, %d targets, %d bytes of %d", step, sum, len(r.small.members), r.cost, pub.publish.cacheBytes)
		}
	}
	for _, m := range members[:3] {
		m.feed(t, "SUB a q 1\r\n")
	}
	expect("three members", 2000, 2000, 2000, 0)
	members[0].Watch.MarkSuspect()
	expect("one is suspect", 0, 3000, 3000, 0)
	members[0].Watch.Heard()
	members[3].feed(t, "SUB a q 1\r\n")
	expect("one has joined", 1500, 1500, 1500, 1500)
	members[1].feed(t, "UNSUB 1\r\n")
	expect("one has left", 2000, 0, 2000, 2000)
	members[1].feed(t, "SUB a q 2\r\nUNSUB 2 300\r\n")
	expect("one wants 300", 1900, 300, 1900, 1900)
}
