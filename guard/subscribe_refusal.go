package guard

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"
)

// refusalWait is how long after a subscription's PONG an error handler may still get its refusal. nats.go calls the
// handlers in a goroutine of their own.
const refusalWait = 2 * time.Second

// The server's error does not name the subscription. So all new ones count as refused, until a message disproves that.
var errMayBeOverLimit = fmt.Errorf("the server has refused this subscription, or another one that was sent with it: %w", nats.ErrMaxSubscriptionsExceeded)

// onRefusal gets the errors of the program's connection and of the extra one.
func (g *guard) onRefusal(nc *nats.Conn, err error) {
	m := g.merger.Load()
	switch {
	case m == nil:
	case errors.Is(err, nats.ErrMaxSubscriptionsExceeded):
		m.do(func() { m.onSubscriptionLimit(nc) })
	case errors.Is(err, nats.ErrPermissionViolation):
		m.do(m.compareSoon)
	}
}

// onSubscriptionLimit is called when the server of nc has refused a subscription because there are too many.
func (m *merger) onSubscriptionLimit(nc *nats.Conn) {
	from := ownSide
	switch {
	case nc == m.nc:
		m.limitErrors.Add(1)
	case m.extra != nil && nc == m.extra.nc:
		from = extraSide
	default:
		return
	}
	for s := range m.subs {
		at := &s.at[from]
		isNew := at.confirmedAt.IsZero() || time.Since(at.confirmedAt) < refusalWait
		if at.isRequested && at.refusal == nil && isNew && !at.isAccepted {
			m.refuse(s, from, errMayBeOverLimit)
		}
	}
	m.compareSoon()
}

// checkPermissions looks for a permission violation on both sides. A server also sends one when it reloads its users.
func (m *merger) checkPermissions(s *mergedSub) {
	for i := range s.at {
		at := &s.at[i]
		if at.confirmedAt.IsZero() { // nats.go may still have the error of its previous server
			continue
		}
		if err := at.input.permissionErr(); err != nil && err != at.refusal {
			m.refuse(s, side(i), err)
		}
	}
}

// refuse records a server's refusal. In both cases only the program's connection keeps s: a second server must not deliver
// messages that the program's own server refuses.
func (m *merger) refuse(s *mergedSub, by side, err error) {
	m.leaveExtra(s)
	s.at[by].isRequested, s.at[by].refusal = true, err
}
