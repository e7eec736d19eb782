package guard

import (
	"slices"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/natsprivate"
	"vigil/guard/internal/transport"
	"vigil/internal/client/liveness"
)

// outage collects the facts for an EventResumed, from the loss of the transport in use.
type outage struct {
	liveness.Outage

	// These describe the lost transport.
	server    transport.Server
	address   string
	idleRTT   time.Duration
	canResend bool

	unconfirmed connection.Tally // as the transports count them
	takenBack   connection.Tally
	takeBackErr error
	// sinceLastPong has all messages that nats.go has accepted from the last PONG until it knew of
	// the loss. It replaces unconfirmed if the transports cannot send messages again.
	sinceLastPong connection.Tally
}

func beginOutage(lost *transport.Conn, facts liveness.Outage) outage {
	o := outage{
		Outage:    facts,
		server:    lost.Server(),
		address:   lost.Address(),
		idleRTT:   lost.IdleRTT(),
		canResend: lost.CanResend(),
	}
	o.RoutesLagSince = lost.Activity.RoutesLagSince()
	if lost.IsPlain() {
		o.unconfirmed, _ = lost.Recount()
	} else {
		o.unconfirmed = lost.Unconfirmed()
	}
	return o
}

// recount updates the unconfirmed messages of c, which is the lost transport or a later attempt.
func (o *outage) recount(c *transport.Conn) {
	if !c.IsPlain() {
		o.unconfirmed.Bytes = max(o.unconfirmed.Bytes, c.Unconfirmed().Bytes)
		return
	}
	now, before := c.Recount()
	o.unconfirmed = o.unconfirmed.Plus(now).Minus(before)
}

// addEnding is called when the stale transport c ends. Its writes that were not held are
// unconfirmed, too.
func (o *outage) addEnding(c *transport.Conn, e transport.Ending) {
	o.recount(c)
	o.takenBack = e.TakenBack
	o.takeBackErr = e.TakeBackErr
}

// addFailedAttempt is called when c ends before its first PONG. It may have sent the messages of
// the lost transport.
func (o *outage) addFailedAttempt(c *transport.Conn) {
	if c.Unconfirmed().Messages > 0 {
		o.recount(c)
		o.takenBack = connection.Tally{} // they came first, and are unconfirmed now
	}
}

// addSubscriptions records the kinds of the program's subscriptions.
func (o *outage) addSubscriptions(kinds subscriptionKinds) {
	o.HasSubs = o.HasSubs || kinds.hasSubs
	o.InGroups = o.InGroups || kinds.inGroups
}

// describe sets the deaf window and the risks of e. c is the transport in use now.
func (o outage) describe(e *connection.Event, c *transport.Conn) {
	server := c.Server()
	isSameProcess := server.ID != "" && server.ID == o.server.ID
	o.To = e.At
	o.IsSameAddress = c.Address() == o.address
	o.HasPeers = o.server.MayHavePeers() || server.MayHavePeers()
	o.HasMoved = !o.IsRevived && !isSameProcess
	switch {
	case o.IsRevived: // the socket still has all messages
	case o.canResend && c.IsPlain():
		e.Unconfirmed = o.unconfirmed
		e.TakenBack = o.takenBack
	case o.sinceLastPong.Messages > 0:
		e.Unconfirmed.Messages = o.sinceLastPong.Messages
		// nats.go counts only payloads, and a transport does not see nats.go's buffer.
		e.Unconfirmed.Bytes = max(o.sinceLastPong.Bytes, o.unconfirmed.Bytes)
	}
	if e.Unconfirmed.Messages > 0 {
		e.TakeBackErr = o.takeBackErr
	}
	o.Describe(e)
}

type subscriptionKinds struct{ hasSubs, inGroups bool }

// subscriptionKindsOf assumes all kinds if it cannot read the subscriptions.
func subscriptionKindsOf(nc *nats.Conn) subscriptionKinds {
	subs, ok := natsprivate.Subscriptions(nc, natsprivate.Wait)
	if !ok {
		return subscriptionKinds{hasSubs: true, inGroups: true}
	}
	inGroup := func(sub *nats.Subscription) bool { return sub.Queue != "" }
	return subscriptionKinds{hasSubs: len(subs) > 0, inGroups: slices.ContainsFunc(subs, inGroup)}
}
