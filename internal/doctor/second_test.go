package doctor

import (
	"fmt"
	"strings"
	"testing"

	"vigil/internal/protocol/wire"
)

// Three guards have the same name and host. Each counts once, whichever servers they have chosen.
func TestGuardsInEveryPlacement(t *testing.T) {
	places := [][2]int{{0, 1}, {0, 2}, {1, 0}, {1, 2}, {2, 0}, {2, 1}}
	for _, programs := range [][]string{{"a", "a", "a"}, {"a b", "a c", "a"}, {"a", "a b", "a b c"}} {
		for placement := range len(places) * len(places) * len(places) {
			s, want, rest := clusterOf(3, addressFormats[0], func(_, _ int) bool { return true }), make(map[string]int), placement
			for cid, subjects := range programs {
				first, second := Client{CID: uint64(cid)}, Client{CID: uint64(cid)}
				for i, subject := range strings.Fields(subjects) {
					first.Subs = append(first.Subs, Subscription{Subject: subject, SID: fmt.Sprint(1 + i)})
					second.Subs = append(second.Subs, Subscription{Subject: subject, SID: fmt.Sprint(wire.SecondSIDs + 1 + i)})
					want[subject]++
				}
				for i, c := range []Client{first, second} {
					server := &s.Servers[places[rest%len(places)][i]]
					server.Clients = append(server.Clients, c)
				}
				rest /= len(places)
			}
			for subject, n := range want {
				if r := Diagnose(subject, "", s, nil); len(r.Subscribers) != n {
					t.Fatalf("%q in placement %d: want %d subscribers:\n%s", programs, placement, n, r.Text())
				}
			}
		}
	}
}
