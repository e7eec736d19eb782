package broker

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
)

// BenchmarkRoute measures the cost of a message without system calls, for different
// subjects: the same as before, one with a cached route, one of more subjects than the
// cache holds, and one without subscribers. For the third case, the routing table does
// not fit the CPU's caches.
func BenchmarkRoute(b *testing.B) {
	for _, shape := range []struct {
		name             string
		subscribe        string
		subjects, routes int
	}{
		{"last", "s%d.x", 1, 1},
		{"cached", "s%d.x", 1000, 1000},
		{"wildcards", "s%d.*", 100_000, 100_000},
		{"nobody", "s%d.x", 1, 0},
	} {
		b.Run(shape.name, func(b *testing.B) {
			broker := benchBroker()
			subscriber := discardClient(b, broker, 1, quietConnect)
			for i := range shape.routes {
				subscriber.feed(b, "SUB "+fmt.Sprintf(shape.subscribe, i)+fmt.Sprintf(" %d\r\n", i))
			}
			random := rand.New(rand.NewPCG(1, 2))
			var reads []string
			for i, n := range random.Perm(shape.subjects * max(1, 1000/shape.subjects)) {
				if i%500 == 0 {
					reads = append(reads, "")
				}
				reads[len(reads)-1] += fmt.Sprintf("PUB s%d.x 128\r\n%0128d\r\n", n%shape.subjects, n)
			}
			publisher := discardClient(b, broker, 2, quietConnect)
			b.ReportAllocs()
			for n := 0; b.Loop(); n++ {
				if n%500 == 0 { // one iteration is one message
					publisher.feed(b, reads[n/500%len(reads)])
				}
			}
		})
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

// BenchmarkImports measures the cost of a message with a new subject, in an account from which many others import.
func BenchmarkImports(b *testing.B) {
	for _, imports := range []int{10, 3000} {
		b.Run(fmt.Sprintf("imports=%d", imports), func(b *testing.B) {
			var cfg Config
			for n := range imports {
				rules := &AccountRules{Imports: []Import{{Account: GlobalAccount, Subject: fmt.Sprintf("events.t%d.>", n)}}}
				cfg.Accounts = append(cfg.Accounts, Account{Name: fmt.Sprint("T", n), Rules: rules})
			}
			publisher := discardClient(b, newBroker(cfg.WithDefaults(), explicitFields{}), 1, quietConnect)
			const batch = 500
			reads := make([]string, 200) // with more subjects than the cache holds
			for n := range batch * len(reads) {
				reads[n/batch] += fmt.Sprintf("PUB events.t%d.order.%d 0\r\n\r\n", n%10, n)
			}
			for n := 0; b.Loop(); n++ { // one iteration is one message
				if n%batch == 0 {
					publisher.feed(b, reads[n/batch%len(reads)])
				}
			}
		})
	}
}
