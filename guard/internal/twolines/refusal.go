package twolines

import (
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/merge"
)

// refusalWait is how long after a subscription's PONG an error handler may still get its refusal.
// nats.go calls the handlers in a goroutine of their own.
const refusalWait = 2 * time.Second

// The server's error does not name the subscription. So all new ones count as refused, until a
// message disproves that.
var errMayBeOverLimit = fmt.Errorf(
	"the server has refused this subscription, or another one that was sent with it: %w",
	nats.ErrMaxSubscriptionsExceeded)

// OnSubscriptionLimit is called when the server of nc has refused a subscription because there are
// too many.
func (m *Merger) OnSubscriptionLimit(nc *nats.Conn) {
	m.do(func() {
		switch {
		case nc == m.nc:
			m.limitErrors.Add(1)
			m.refuseNewLocked(merge.Own)
		case m.extra != nil && nc == m.extra.Conn:
			m.refuseNewLocked(merge.Spare)
		}
	})
}

func (m *Merger) refuseNewLocked(side merge.Side) {
	for _, sub := range m.subs.All() {
		s := sub.Host
		at := sub.At(side)
		isNew := at.ConfirmedAt.IsZero() || time.Since(at.ConfirmedAt) < refusalWait
		isUndecided := at.Refusal == nil && !s.at[side].isAccepted
		if at.IsRequested && isNew && isUndecided {
			s.refuseLocked(side, errMayBeOverLimit)
		}
	}
	m.compareSoon()
}

// OnPermissionViolation is called for that error on either connection. The next comparison finds
// its subscription.
func (m *Merger) OnPermissionViolation() {
	m.do(func() {
		m.hasDenial = true
		m.compareSoon()
	})
}

// checkPermissionsLocked looks for a permission violation on both sides. A server also sends one
// when it reloads its users.
func (s *Subscription) checkPermissionsLocked() {
	for _, side := range []merge.Side{merge.Own, merge.Spare} {
		at := s.state.At(side)
		if at.ConfirmedAt.IsZero() { // nats.go may still have the error of its previous server
			continue
		}
		if err := s.at[side].input.Denial(); err != nil && err != at.Refusal {
			s.refuseLocked(side, err)
		}
	}
}

// refuseLocked records a server's refusal. It ends the second line for either side: that must not
// deliver what the program's own server refuses.
func (s *Subscription) refuseLocked(by merge.Side, err error) {
	s.state.Refuse(by, err, time.Now())
	s.unsubscribeExtraLocked()
}

// acceptLocked is called when a message has arrived.
func (s *Subscription) acceptLocked(from merge.Side) {
	s.at[from].isAccepted = true
	if from == merge.Own && s.state.At(from).Refusal == errMayBeOverLimit {
		s.state.Accept()
	}
}
