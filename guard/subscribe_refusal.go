package guard

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/merge"
)

// refusalWait is how long after a subscription's PONG an error handler may still get its refusal. nats.go calls the
// handlers in a goroutine of their own.
const refusalWait = 2 * time.Second

// The server's error does not name the subscription. So all new ones count as refused, until a message disproves that.
var errMayBeOverLimit = fmt.Errorf("the server has refused this subscription, or another one that was sent with it: %w", nats.ErrMaxSubscriptionsExceeded)

// onRefusal gets the errors of the program's connection and of the extra one.
func (g *guard) onRefusal(nc *nats.Conn, err error) {
	if errors.Is(err, nats.ErrMaxSubscriptionsExceeded) || errors.Is(err, nats.ErrPermissionViolation) {
		g.drops.refusals.Add(1)
	}
	m := g.merger.Load()
	switch {
	case m == nil:
	case errors.Is(err, nats.ErrMaxSubscriptionsExceeded):
		m.do(func() { m.onSubscriptionLimit(nc) })
	case errors.Is(err, nats.ErrPermissionViolation):
		m.do(func() {
			m.hasDenial = true
			m.compareSoon()
		})
	}
}

// onSubscriptionLimit is called when the server of nc has refused a subscription because there are too many.
func (m *merger) onSubscriptionLimit(nc *nats.Conn) {
	from := merge.Own
	switch {
	case nc == m.nc:
		m.limitErrors.Add(1)
	case m.extra != nil && nc == m.extra.nc:
		from = merge.Spare
	default:
		return
	}
	for _, sub := range m.subs.All() {
		s, at := sub.Host, sub.At(from)
		isNew := at.ConfirmedAt.IsZero() || time.Since(at.ConfirmedAt) < refusalWait
		if at.IsRequested && at.Refusal == nil && isNew && !s.at[from].isAccepted {
			m.refuse(s, from, errMayBeOverLimit)
		}
	}
	m.compareSoon()
}

// checkPermissions looks for a permission violation on both sides. A server also sends one when it reloads its users.
func (m *merger) checkPermissions(s *mergedSub) {
	for i := range s.at {
		at := s.sub.At(merge.Side(i))
		if at.ConfirmedAt.IsZero() { // nats.go may still have the error of its previous server
			continue
		}
		if err := s.at[i].input.permissionErr(); err != nil && err != at.Refusal {
			m.refuse(s, merge.Side(i), err)
		}
	}
}

// refuse records a server's refusal.
func (m *merger) refuse(s *mergedSub, by merge.Side, err error) {
	s.sub.Refuse(by, err, time.Now())
	m.unsubscribeExtra(s)
}
