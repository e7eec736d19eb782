package broker

import (
	"fmt"
	"strings"
	"sync"
	"testing"
)

// A client joins and leaves a queue group. Publishers keep their routes, and no other group is
// copied. The same is true for a group below the same first token as a new plain subscription.
func TestJoinRenewsNoOtherGroup(t *testing.T) {
	b := benchBroker()
	for i := range 100 {
		discardClient(t, b, uint64(i+10), quietConnect+"SUB jobs.a q 1\r\nSUB jobs.b q 2\r\n")
	}
	var pubs [2]*client
	for i := range pubs {
		pubs[i] = discardClient(t, b, uint64(i+1), quietConnect)
	}
	publish := func() {
		for _, pub := range pubs {
			pub.feed(t, "PUB jobs.a 1\r\nx\r\nPUB jobs.b 1\r\nx\r\n")
		}
	}
	publish()
	members := func(pub *client) any {
		return &pub.publish.cache["jobs.b"].groups[0].Parts[0].Slots()[0]
	}
	other, lookups := members(pubs[0]), b.routes.lookups.Load()
	joins := discardClient(t, b, 3, quietConnect)
	for i := range 1000 {
		joins.feed(t, fmt.Sprintf("SUB jobs.a q %d\r\n", i))
		publish()
		if i%2 == 0 {
			joins.feed(t, fmt.Sprintf("UNSUB %d\r\n", i))
			publish()
		}
	}
	if n := b.routes.lookups.Load(); n != lookups {
		t.Errorf("%d routes were looked up again", n-lookups)
	}
	joins.feed(t, "SUB jobs.c 0\r\n")
	publish()
	for _, pub := range pubs {
		if members(pub) != other {
			t.Error("the members of another group were copied")
		}
	}
	if joins.stats.outMsgs.Load() == 0 {
		t.Error("the client has joined and got no message")
	}
}

// Many clients publish to a large queue group. None keeps anything for each member.
func TestPublishersKeepNoMembers(t *testing.T) {
	b := benchBroker()
	for i := range 2000 {
		discardClient(t, b, uint64(i+10), quietConnect+"SUB a q 1\r\n")
	}
	pub := discardClient(t, b, 1, quietConnect)
	for range 10 {
		pub.feed(t, strings.Repeat("PUB a 1\r\nx\r\n", 2000))
	}
	p := &pub.publish
	if len(p.stages) > 0 || p.memberStages != nil || p.cacheBytes > 1000 {
		t.Errorf("the publisher keeps %d stages and %d bytes of routes", len(p.stages), p.cacheBytes)
	}
}

// All members of a queue group get the same share of the messages, whatever their subject.
func TestMembersGetEqualShares(t *testing.T) {
	for _, suspect := range []bool{false, true} {
		b := benchBroker()
		var members []*client
		for i := range 25 {
			m := discardClient(t, b, uint64(i+2), quietConnect+"SUB "+[]string{"a.b", "a.*", ">"}[i%3]+" q 1\r\n")
			if suspect {
				m.watch.MarkSuspect()
			}
			members = append(members, m)
		}
		pub := discardClient(t, b, 1, quietConnect)
		const each = 2000
		for range each {
			pub.feed(t, strings.Repeat("PUB a.b 1\r\nx\r\n", len(members)))
		}
		for i, m := range members {
			if n := m.stats.outMsgs.Load(); n < each*3/4 || n > each*5/4 {
				t.Errorf("suspect: %v: member %d got %d messages, want about %d", suspect, i, n, each)
			}
		}
	}
}

// Most members of a large group are suspect. The healthy ones get all messages, also one that has
// just joined and one that has just recovered.
func TestFewHealthyMembersGetAll(t *testing.T) {
	b := benchBroker()
	pub := discardClient(t, b, 1, quietConnect)
	var members []*client
	for i := range 1000 {
		m := discardClient(t, b, uint64(i+10), quietConnect+"SUB a q 1\r\n")
		m.watch.MarkSuspect()
		members = append(members, m)
	}
	expect := func(step string, healthy ...*client) {
		t.Helper()
		before := make([]int64, len(healthy))
		for i, m := range healthy {
			before[i] = m.stats.outMsgs.Load()
		}
		pub.feed(t, strings.Repeat("PUB a 1\r\nx\r\n", 200))
		sum := int64(0)
		for i, m := range healthy {
			n := m.stats.outMsgs.Load() - before[i]
			if sum += n; n < 200/int64(len(healthy))/2 {
				t.Errorf("%s: a healthy member got %d of 200 messages", step, n)
			}
		}
		if sum != 200 {
			t.Errorf("%s: the healthy members got %d of 200 messages", step, sum)
		}
	}
	expect("all suspect", members...)
	joined := discardClient(t, b, 2, quietConnect+"SUB a q 1\r\n")
	expect("joined", joined)
	members[7].watch.Heard()
	expect("recovered", joined, members[7])
	members[7].watch.MarkSuspect()
	expect("suspect again", joined)
	members[8].watch.Heard()
	joined.feed(t, "UNSUB 1\r\n")
	expect("left", members[8])
}

// Members join and leave while messages are published. Each message reaches one member.
func TestGroupLosesNothingWhileMembersChange(t *testing.T) {
	b := benchBroker()
	const changing, publishers, batches, batch = 3, 2, 500, 20
	clients := []*client{discardClient(t, b, 1, quietConnect+"SUB a q 1\r\n")}
	done := make(chan struct{})
	var changes, publishing sync.WaitGroup
	for i := range changing {
		m := discardClient(t, b, uint64(i+2), quietConnect)
		clients = append(clients, m)
		changes.Go(func() {
			for n := 0; ; n++ {
				select {
				case <-done:
					return
				default:
				}
				first, last := n*7%40, n*7%40+n%30
				for sid := first; sid < last; sid++ {
					m.feed(t, fmt.Sprintf("SUB a q %d\r\n", sid))
				}
				for sid := first; sid < last; sid++ {
					m.feed(t, fmt.Sprintf("UNSUB %d\r\n", sid))
				}
			}
		})
	}
	for i := range publishers {
		pub := discardClient(t, b, uint64(i+10), quietConnect)
		publishing.Go(func() {
			for range batches {
				pub.feed(t, strings.Repeat("PUB a 1\r\nx\r\n", batch))
			}
		})
	}
	publishing.Wait()
	close(done)
	changes.Wait()
	got := int64(0)
	for _, c := range clients {
		got += c.stats.outMsgs.Load()
	}
	if want := int64(publishers * batches * batch); got != want {
		t.Errorf("the members got %d messages, want %d", got, want)
	}
	if n := clients[0].stats.outMsgs.Load(); n == int64(publishers*batches*batch) {
		t.Error("no other member got a message: the test proves too little")
	}
}

// BenchmarkQueueGroup measures the cost of a message to a queue group without system calls. With
// joins, a client joins the group before each message, and leaves it afterwards.
func BenchmarkQueueGroup(b *testing.B) {
	const batch = 100
	load := strings.Repeat("PUB jobs.new 16\r\n0123456789abcdef\r\n", batch)
	for _, members := range []int{4, 1000, 10_000} {
		group := func(b *testing.B) (*Broker, *client) {
			broker := benchBroker()
			for i := range members {
				discardClient(b, broker, uint64(i+2), quietConnect+"SUB jobs.new workers 1\r\n")
			}
			return broker, discardClient(b, broker, 1, quietConnect)
		}
		b.Run(fmt.Sprintf("members=%d", members), func(b *testing.B) {
			_, pub := group(b)
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ { // one iteration is one message
				if n%batch == 0 {
					pub.feed(b, load)
				}
			}
		})
		b.Run(fmt.Sprintf("joins/members=%d", members), func(b *testing.B) {
			broker, pub := group(b)
			joins := discardClient(b, broker, 0, quietConnect)
			b.ReportAllocs()
			for b.Loop() {
				joins.feed(b, "SUB jobs.new workers 1\r\n")
				pub.feed(b, "PUB jobs.new 2\r\nhi\r\n")
				joins.feed(b, "UNSUB 1\r\n")
			}
		})
	}
}
