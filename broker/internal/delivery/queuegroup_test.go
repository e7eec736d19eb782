package delivery

import (
	"fmt"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"

	"vigil/internal/testenv"
)

// A client joins and leaves a queue group. Publishers keep their routes, and no other group is
// copied. The same is true for a group below the same first token as a new plain subscription.
func TestJoinRenewsNoOtherGroup(t *testing.T) {
	b := newTestAccount()
	for i := range 100 {
		addClient(t, b, uint64(i+10), connectLine+"SUB jobs.a q 1\r\nSUB jobs.b q 2\r\n")
	}
	var pubs [2]*testClient
	for i := range pubs {
		pubs[i] = addClient(t, b, uint64(i+1), connectLine)
	}
	publish := func() {
		for _, pub := range pubs {
			pub.feed(t, "PUB jobs.a 1\r\nx\r\nPUB jobs.b 1\r\nx\r\n")
		}
	}
	publish()
	members := func(pub *testClient) any {
		return &pub.publish.cache["jobs.b"].groups[0].Parts[0].Slots()[0]
	}
	other, lookups := members(pubs[0]), b.table.lookups.Load()
	joins := addClient(t, b, 3, connectLine)
	for i := range 1000 {
		joins.feed(t, fmt.Sprintf("SUB jobs.a q %d\r\n", i))
		publish()
		if i%2 == 0 {
			joins.feed(t, fmt.Sprintf("UNSUB %d\r\n", i))
			publish()
		}
	}
	if n := b.table.lookups.Load(); n != lookups {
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
	b := newTestAccount()
	for i := range 2000 {
		addClient(t, b, uint64(i+10), connectLine+"SUB a q 1\r\n")
	}
	pub := addClient(t, b, 1, connectLine)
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
	testenv.NeedAll(t)
	for _, suspect := range []bool{false, true} {
		b := newTestAccount()
		var members []*testClient
		for i := range 25 {
			m := addClient(t, b, uint64(i+2), connectLine+"SUB "+[]string{"a.b", "a.*", ">"}[i%3]+" q 1\r\n")
			if suspect {
				m.Watch.MarkSuspect()
			}
			members = append(members, m)
		}
		pub := addClient(t, b, 1, connectLine)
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
	b := newTestAccount()
	pub := addClient(t, b, 1, connectLine)
	var members []*testClient
	for i := range 1000 {
		m := addClient(t, b, uint64(i+10), connectLine+"SUB a q 1\r\n")
		m.Watch.MarkSuspect()
		members = append(members, m)
	}
	expect := func(step string, healthy ...*testClient) {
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
	joined := addClient(t, b, 2, connectLine+"SUB a q 1\r\n")
	expect("joined", joined)
	members[7].Watch.Heard()
	expect("recovered", joined, members[7])
	members[7].Watch.MarkSuspect()
	expect("suspect again", joined)
	members[8].Watch.Heard()
	joined.feed(t, "UNSUB 1\r\n")
	expect("left", members[8])
}

// Members join and leave while messages are published. Each message reaches one member.
func TestGroupLosesNothingWhileMembersChange(t *testing.T) {
	b := newTestAccount()
	const changing, publishers, batches, batch = 3, 2, 500, 20
	clients := []*testClient{addClient(t, b, 1, connectLine+"SUB a q 1\r\n")}
	done := make(chan struct{})
	var changes, publishing sync.WaitGroup
	for i := range changing {
		m := addClient(t, b, uint64(i+2), connectLine)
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
	// On a busy machine, the publishers could finish before a member has joined.
	hasOtherReceiver := func() bool {
		return slices.ContainsFunc(clients[1:], func(c *testClient) bool { return c.stats.outMsgs.Load() > 0 })
	}
	var published atomic.Int64
	for i := range publishers {
		pub := addClient(t, b, uint64(i+10), connectLine)
		publishing.Go(func() {
			for n := 0; n < batches || !hasOtherReceiver() && n < 1000*batches; n++ {
				pub.feed(t, strings.Repeat("PUB a 1\r\nx\r\n", batch))
				published.Add(batch)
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
	if want := published.Load(); got != want {
		t.Errorf("the members got %d messages, want %d", got, want)
	}
	if !hasOtherReceiver() {
		t.Error("no other member got a message: the test proves too little")
	}
}

// The chosen member of a queue group cannot take a message. Here it is the publisher,
// which has echo off. Another member must get the message: one that is not suspect,
// wherever it is in the list, and a suspect one only if there is no other.
func TestQueueGroupFallsBackToTheHealthy(t *testing.T) {
	for _, shape := range []struct {
		name     string
		suspects [2]bool
		want     [2]int64
	}{
		{"the first is suspect", [2]bool{true, false}, [2]int64{0, 200}},
		{"the second is suspect", [2]bool{false, true}, [2]int64{200, 0}},
		{"both are", [2]bool{true, true}, [2]int64{-1, -1}},
	} {
		t.Run(shape.name, func(t *testing.T) {
			b := newTestAccount()
			pub := addClient(t, b, 1, "CONNECT {\"verbose\":false,\"echo\":false}\r\nSUB work q 1\r\n")
			var members [2]*testClient
			for i := range members {
				members[i] = addClient(t, b, uint64(i+2), connectLine+"SUB work q 1\r\n")
				if shape.suspects[i] {
					members[i].Watch.MarkSuspect()
				}
			}
			for range 200 {
				pub.feed(t, "PUB work 1\r\nx\r\n")
			}
			var got [2]int64
			for i, m := range members {
				got[i] = m.stats.outMsgs.Load()
			}
			if got[0]+got[1] != 200 || shape.want[0] >= 0 && got != shape.want {
				t.Errorf("the members got %v of 200", got)
			}
		})
	}
}
