package liveness

//vigil:pure

import (
	"time"

	"vigil/connection"
	"vigil/internal/base/moment"
	"vigil/internal/failover"
)

const (
	// SubscriptionSpread is the time in which a SUB or UNSUB reaches all servers of a cluster. A PONG speaks only for one.
	SubscriptionSpread = 250 * time.Millisecond
	// routeRecovery is the time in which a silent or restarted server has its routes again. nats-server waits a second before
	// it dials a lost route, and an attempt that began in the silence takes another one.
	routeRecovery = 2 * time.Second
)

// Outage describes the time between an EventLost and its EventResumed. It decides what that event may claim.
type Outage struct {
	Cause connection.Cause
	From  time.Time // PongTimes.DeafFrom at the loss
	To    time.Time // when a server confirmed the subscriptions, or when data arrived again

	RoutesLagSince time.Time // Check.RoutesLagSince of the old connection
	RoutesBackAt   time.Time // SilentServers.RoutesBackAt of the new server
	CoveredSince   time.Time // with IsCovered: when the spare line confirmed its last subscription
	SilentServers  []string  // the servers other than the old one that were left recently because they were silent
	AddressErr     error     // DialLog.AddressErr of the old connection

	HasPeers bool // the old or the new server is in a cluster, or is a leaf node
	HasSubs  bool // the program has subscriptions, or may have
	InGroups bool // one of them is in a queue group
	IsVigil  bool // the old server is Vigil's broker, which gives a silent member no messages

	// HasNewSubs is true if at least one of the present subscriptions was unconfirmed at the loss. With IsRevived, To
	// must then be the time of a later PONG, or the end of SubsWait. Inboxes do not count: their SUB precedes their request.
	HasNewSubs bool

	IsRevived     bool // the stale connection works again
	HasMoved      bool // the new connection goes to another server process
	IsSameAddress bool // it goes to the address of the old one
	HasLeft       bool // the old server has confirmed the UNSUBs
	IsCovered     bool // a spare line has brought all messages of all subscriptions
}

// Describe sets the deaf window and the risks of an EventResumed.
func (o Outage) Describe(e *connection.Event) {
	// A connection that survives has lost nothing. But its server may have lost its routes meanwhile, or got a SUB late.
	dependsOnRoutes := o.HasPeers && o.HasSubs
	hasLateSubs := o.IsRevived && o.HasNewSubs
	if dependsOnRoutes && !o.IsRevived {
		o.includeRouteLag()
	}
	if !o.IsRevived {
		e.AddressErr = o.AddressErr
	}
	e.DeafFrom, e.DeafTo = o.From, o.To
	mayLackRoutes := o.HasMoved && o.RoutesBackAt.After(o.From)
	switch {
	case dependsOnRoutes && mayLackRoutes: // a spare line proves nothing about publishers that were quiet
		e.DeafTo = moment.Max(o.To, o.RoutesBackAt).Add(SubscriptionSpread)
	case hasLateSubs && !dependsOnRoutes: // the window ends with their PONG
	case o.IsCovered && !hasLateSubs, o.IsRevived && !dependsOnRoutes:
		e.DeafFrom = o.To
	case o.IsRevived, dependsOnRoutes && o.IsSameAddress && (o.HasMoved || o.Cause.Stale()): // restarted, or was cut off
		e.DeafTo = o.To.Add(routeRecovery + SubscriptionSpread)
	case dependsOnRoutes:
		e.DeafTo = o.To.Add(SubscriptionSpread)
	}
	if e.DeafFrom.After(o.To) {
		e.DeafFrom = o.To
	}
	if dependsOnRoutes && o.HasMoved {
		isProved := o.IsCovered && o.HasLeft // the old server has passed its messages on until the end
		e.PublishersAtRisk = !isProved || len(o.SilentServers) > 0
		e.SilentServers = o.SilentServers
	}
	e.QueueGroupsAtRisk = o.InGroups && o.mayKeepOldMember()
}

// SubsWait limits how long an EventResumed with HasNewSubs waits for its PONG. now is the time of the revival.
//
// TCP repeats each direction on its own timer, so the server's data does not show that the SUBs have arrived. The limit is
// for a program that delays the reader. Only the event waits: the connection is in use and is watched, because that PONG
// may follow a long backlog.
func SubsWait(loss *connection.Loss, now time.Time) time.Duration {
	return failover.ResendGap(now.Sub(loss.Evidence.LastHeard)) + time.Second
}

// mayKeepOldMember reports whether a server may still send a queue group's messages to the old connection.
func (o Outage) mayKeepOldMember() bool {
	switch {
	case !o.Cause.Stale(), o.HasLeft:
		return false
	case o.HasMoved: // the other servers still have their routes to the silent one
		return o.HasPeers && o.HasSubs
	}
	// A NAT that has forgotten the old connection drops its reset. The kernel of a paused server gets the reset.
	return !o.IsRevived && !o.IsVigil && o.Cause != connection.CauseFrozen
}

// includeRouteLag adds the messages that may have waited in the routes to the old server since an earlier silence. A second
// line has only those that were published after it began.
func (o *Outage) includeRouteLag() {
	if o.RoutesLagSince.IsZero() || !o.RoutesLagSince.Before(o.From) {
		return
	}
	o.From = o.From.Add(o.RoutesLagSince.Sub(o.From)) // after a suspend, From must stay without a monotonic time
	if o.IsCovered && o.CoveredSince.After(o.From) {
		o.IsCovered, o.To = false, o.CoveredSince
	}
}

// PongTimes has the times of the latest PONG. The server sends a PONG after all earlier messages. So only messages
// published after PingSent may be missed.
type PongTimes struct {
	PingSent time.Time     // when the answered PING was sent, or when the connection began
	RTT      time.Duration // the time from the PING to the PONG
	Received int64         // bytes received when the PONG arrived, as Socket.Received counts
}

// NewPongTimes returns the times of a PONG that arrives at now. An RTT of 0 means that no PONG has arrived, so it is at
// least 1 ns: a whole round trip fits between two ticks of Windows's clock.
func NewPongTimes(pingSent, now time.Time, received int64) PongTimes {
	return PongTimes{PingSent: pingSent, RTT: max(now.Sub(pingSent), time.Nanosecond), Received: received}
}

// suspendSlack is the inaccuracy of Suspended, which reads two clocks, one after the other.
const suspendSlack = 100 * time.Millisecond

// DeafFrom returns the time from which messages may have been missed. suspended is how long the machine was suspended
// since the connection began. Go's monotonic clock stops during a suspend. So after one, the result has only the
// wall-clock time, and a duration counted from it includes the suspend.
func (p PongTimes) DeafFrom(suspended time.Duration) time.Time {
	if suspended > suspendSlack {
		return p.PingSent.Round(0) // without the monotonic time
	}
	return p.PingSent
}

// CauseOfEnd returns the cause for a client that may stay at a server until that one closes the connection. A planned restart
// must not look like a crash.
func CauseOfEnd(cause connection.Cause, inLameDuck bool) connection.Cause {
	if inLameDuck && (cause == connection.CauseClosed || cause == connection.CauseReset) {
		return connection.CauseLameDuck
	}
	return cause
}
