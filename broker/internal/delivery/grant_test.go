package delivery

import (
	"fmt"
	"math"
	"math/rand/v2"
	"strings"
	"testing"

	"vigil/broker/internal/permit"
	"vigil/internal/protocol/subject"
	"vigil/internal/testenv"
)

// With random permissions and subscriptions, clients only receive and publish messages whose
// subjects are allowed and not denied. Queue groups are included.
func TestRandomPermissions(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	r := rand.New(rand.NewPCG(1, 2))
	pattern := func() string {
		text := strings.Join([]string{"a", "b", "*", "a", ">"}[r.IntN(5):][:1], "")
		for r.IntN(2) == 0 && !strings.HasSuffix(text, ">") {
			text += "." + []string{"a", "b", "*", ">"}[r.IntN(4)]
		}
		return text
	}
	patterns := func() (list []string) {
		for range r.IntN(4) {
			list = append(list, pattern())
		}
		return list
	}
	permits := func(s permit.Subjects, subj string) bool {
		allowed := len(s.Allow) == 0
		for _, p := range s.Allow {
			allowed = allowed || subject.Match(p, subj)
		}
		for _, p := range s.Deny {
			allowed = allowed && !subject.Match(p, subj)
		}
		return allowed
	}
	received, published := 0, 0
	for round := range 500 {
		may := struct{ Publish, Subscribe permit.Subjects }{
			Publish:   permit.Subjects{Allow: patterns(), Deny: patterns()},
			Subscribe: permit.Subjects{Allow: patterns(), Deny: patterns()},
		}
		b := newTestAccount()
		limited, free := addClient(t, b, 1, connectLine), addClient(t, b, 2, connectLine)
		grant := &Grant{Table: b.table, Permissions: permit.New(may.Publish, may.Subscribe, nil), MaxSubscriptions: math.MaxInt}
		limited.SetGrant(grant)
		limited.UseGrant(grant)
		for sid := range 6 {
			limited.feed(t, fmt.Sprintf("SUB %s %s %d\r\n", pattern(), []string{"", "q"}[r.IntN(2)], sid))
		}
		for range 10 {
			subj := strings.NewReplacer("*", "a", ">", "b.a").Replace(pattern())
			for _, s := range free.publish.lookup([]byte(subj)).receivers() {
				received++
				if !permits(may.Subscribe, subj) {
					t.Errorf("round %d: %q receives %s, with %+v", round, s.Subject(), subj, may.Subscribe)
				}
			}
			if limited.publish.lookup([]byte(subj)).verdict == allowed {
				published++
				if !permits(may.Publish, subj) {
					t.Errorf("round %d: publishes %s, with %+v", round, subj, may.Publish)
				}
			}
		}
	}
	if received < 300 || published < 300 {
		t.Errorf("only %d messages were received and %d published: too few for this test", received, published)
	}
}

// receivers returns the subscriptions that may get a message with this route.
func (r *route) receivers() (subs []*Sub) {
	for i := range r.plain {
		subs = append(subs, r.plain[i].sub)
	}
	for i := range r.groups {
		g := &r.groups[i]
		g.Each(func(s *Sub) {
			if g.permits(s) {
				subs = append(subs, s)
			}
		})
	}
	return subs
}
