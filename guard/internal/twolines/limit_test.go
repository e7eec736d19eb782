package twolines

import (
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/internal/failover/merge"
)

func TestSeriesOfLimitErrorsNeedsOneSearch(t *testing.T) {
	m := &Merger{subs: new(merge.Set[*Subscription, *nats.Msg])}
	m.do(func() {})
	m.OnSubscriptionLimit(nil)
	m.subs = nil // another search would panic
	m.OnSubscriptionLimit(nil)
	m.OnSubscriptionLimit(nil)
	if got := m.limitErrors.Load(); got != 3 {
		t.Errorf("%d of 3 errors were counted", got)
	}
}
