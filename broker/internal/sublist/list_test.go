package sublist

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"vigil/internal/protocol/subject"
	"vigil/internal/protocol/wire"
	"vigil/internal/testenv"
)

// listRouter is the simplest implementation of a list: a list.
type listRouter []*Sub[int]

// subscriptionTo returns a subscription without a client.
func subscriptionTo(pattern, queue string) *Sub[int] {
	return NewSub[int](nil, &wire.Op{Subject: []byte(pattern), Queue: []byte(queue)})
}

func (n listRouter) match(published string) (plain []*Sub[int], groups map[string][]*Sub[int]) {
	groups = make(map[string][]*Sub[int])
	for _, s := range n {
		switch {
		case !subject.Match(s.Subject(), published):
		case s.Queue() == "":
			plain = append(plain, s)
		default:
			groups[s.Queue()] = append(groups[s.Queue()], s)
		}
	}
	return plain, groups
}

// sorted returns the subscriptions as sorted strings, so that two sets can be compared.
func sorted(subs []*Sub[int]) []string {
	var list []string
	for _, s := range subs {
		list = append(list, fmt.Sprintf("%p", s))
	}
	slices.Sort(list)
	return list
}

func compareMatch(t *testing.T, r *List[int], n listRouter, published string) (found int) {
	t.Helper()
	var got Match[int]
	r.Find([]byte(published), &got)
	plain, groups := n.match(published)
	if !slices.Equal(sorted(got.Plain), sorted(plain)) {
		t.Fatalf("%q: %d plain subscriptions, want %d", published, len(got.Plain), len(plain))
	}
	if len(got.Groups) != len(groups) {
		t.Fatalf("%q: %d queue groups, want %d", published, len(got.Groups), len(groups))
	}
	for _, g := range got.Groups {
		var members []*Sub[int]
		g.Each(func(s *Sub[int]) { members = append(members, s) })
		if !slices.Equal(sorted(members), sorted(groups[g.Name])) {
			t.Fatalf("%q: queue %s has %d members, want %d", published, g.Name, len(members), len(groups[g.Name]))
		}
	}
	return len(plain) + len(groups)
}

// TestRouterAgainstOracle inserts, removes and matches random subjects, and compares the list
// with a listRouter. The subjects have so few different tokens that they often share them.
func TestRouterAgainstOracle(t *testing.T) {
	testenv.NeedAll(t)
	for seed := range uint64(20) {
		r := rand.New(rand.NewPCG(seed, 1))
		var tree List[int]
		var list listRouter
		found := 0
		for range 2000 {
			switch roll := r.IntN(10); {
			case roll < 4:
				s := subscriptionTo(randomPattern(r), []string{"", "", "q", "r"}[r.IntN(4)])
				if !subject.ValidSubscribe(s.Subject()) {
					continue
				}
				tree.Insert(s)
				list = append(list, s)
			case roll < 7 && len(list) > 0:
				i := r.IntN(len(list))
				s := list[i]
				list = slices.Delete(list, i, i+1)
				tree.Remove(s)
				tree.Remove(s) // a second time: must do nothing
			default:
				found += compareMatch(t, &tree, list, randomPattern(r))
			}
			if tree.count != len(list) {
				t.Fatalf("seed %d: count %d, want %d", seed, tree.count, len(list))
			}
			if n := countNeedlessNodes(&tree.root, true); n > 0 {
				t.Fatalf("seed %d: %d nodes have nothing to tell apart", seed, n)
			}
		}
		if found < 50 {
			t.Errorf("seed %d: only %d matches: the test proves too little", seed, found)
		}
		for _, s := range list {
			tree.Remove(s)
		}
		if tree.count != 0 || !tree.root.empty() || tree.literal.Len() != 0 || tree.groups.Len() != 0 {
			t.Fatalf("seed %d: the empty router holds %+v", seed, tree)
		}
	}
}

// countNeedlessNodes counts the nodes from n on that lead to fewer than two subjects. Only the root
// may be such a node.
func countNeedlessNodes(n *node[int], root bool) (count int) {
	things := n.children.Len()
	for _, there := range []bool{n.exact != nil, n.fullWildcard != nil, n.star != branch[int]{}} {
		if there {
			things++
		}
	}
	if n.star.node != nil {
		count += countNeedlessNodes(n.star.node, false)
	}
	chain := n.star.node
	for b := range n.children.Values() {
		if b.node != nil {
			chain = b.node
			count += countNeedlessNodes(b.node, false)
		}
	}
	if !root && things < 2 && chain == nil {
		count++
	}
	return count
}

// randomPattern returns a subject of few different tokens and wildcards. Some tokens are empty.
func randomPattern(r *rand.Rand) string {
	tokens := make([]string, 1+r.IntN(4))
	for i := range tokens {
		tokens[i] = []string{"a", "b", "c", "a", "*", ">", "a*", ""}[r.IntN(8)]
	}
	return strings.Join(tokens, ".")
}

// FuzzRouter reads its input line by line. A line is a subject to subscribe to. "+" in front of it
// makes it a queue subscription. A line with "-" removes the oldest subscription.
func FuzzRouter(f *testing.F) {
	f.Add("a.b\n+a.*\n>\n-\na.>", "a.b")
	f.Add("a\n*\n>\n+>\n+a\n-\n-\n-", "a")
	f.Fuzz(func(t *testing.T, program, published string) {
		var tree List[int]
		var list listRouter
		for line := range strings.SplitSeq(program, "\n") {
			if line == "-" && len(list) > 0 {
				tree.Remove(list[0])
				list = list[1:]
				continue
			}
			pattern, member := strings.CutPrefix(line, "+")
			queue := ""
			if member {
				queue = "q"
			}
			if s := subscriptionTo(pattern, queue); subject.ValidSubscribe(pattern) {
				tree.Insert(s)
				list = append(list, s)
			}
		}
		compareMatch(t, &tree, list, published)
	})
}

// benchRouter returns a list with 10,000 subscriptions. A tenth of them has wildcards.
func benchRouter() *List[int] {
	var r List[int]
	for i := range 10_000 {
		pattern := fmt.Sprintf("orders.%d.eu.%d", i%100, i)
		if i%10 == 0 {
			pattern = fmt.Sprintf("orders.*.eu.%d.>", i)
		}
		r.Insert(subscriptionTo(pattern, ""))
	}
	return &r
}

// BenchmarkRouterMatch measures the look-up of a subject that is not cached.
func BenchmarkRouterMatch(b *testing.B) {
	r := benchRouter()
	published := []byte("orders.17.eu.4217")
	var m Match[int]
	b.ReportAllocs()
	for b.Loop() {
		m.Reset()
		r.Find(published, &m)
	}
}

// BenchmarkRouterInsertRemove measures the time of a SUB and an UNSUB for which the routing table
// is locked.
func BenchmarkRouterInsertRemove(b *testing.B) {
	r := benchRouter()
	s := subscriptionTo("orders.17.eu.new", "")
	b.ReportAllocs()
	for b.Loop() {
		r.Insert(s)
		r.Remove(s)
	}
}
