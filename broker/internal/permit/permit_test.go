package permit

import (
	"fmt"
	"testing"
	"time"

	"vigil/internal/testenv"
)

// The number of remembered reply subjects is limited.
func TestAllowedRepliesAreLimited(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	may := New(Subjects{}, Subjects{}, &Responses{Expires: time.Hour})
	var a AllowedReplies
	for i := range 2 * maxAllowedReplies {
		a.Allow(fmt.Appendf(nil, "r.%d", i), may)
	}
	if n := len(a.bySubject); n > maxAllowedReplies+pruneGrowth {
		t.Errorf("%d reply subjects are remembered, want at most %d", n, maxAllowedReplies+pruneGrowth)
	}
	if last := fmt.Appendf(nil, "r.%d", 2*maxAllowedReplies-1); !a.Use(last, may) || a.Use(last, may) {
		t.Error("the client must be able to answer the last message exactly once")
	}
}

// The check of a new subject takes the same time with many permissions.
func BenchmarkPermissions(b *testing.B) {
	for _, n := range []int{10, 1000} {
		b.Run(fmt.Sprintf("rules=%d", n), func(b *testing.B) {
			var allow []string
			for i := range n {
				allow = append(allow, fmt.Sprintf("orders.%d.*", i))
			}
			p := New(Subjects{Allow: allow}, Subjects{}, nil)
			for b.Loop() {
				if !p.MayPublish([]byte("orders.7.new"), nil) {
					b.Fatal("not allowed")
				}
			}
		})
	}
}

func TestPublishDenyWithQueueGroup(t *testing.T) {
	p := New(Subjects{Deny: []string{"jobs.> workers"}}, Subjects{}, nil)
	if p.MayPublish([]byte("jobs.new"), nil) || !p.MayPublish([]byte("other"), nil) {
		t.Error("the rule must deny its subject, and no other")
	}
}
