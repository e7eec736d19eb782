package guard

import (
	"vigil/connection"
	"vigil/internal/client/liveness"
)

// serverIdentity has the server_id and the cluster from a server's INFO. id is empty while they are not known.
type serverIdentity struct {
	id, cluster string
	inLameDuck  bool
}

// mayHavePeers reports whether the server may be in a cluster. A leaf node sends its own name as that of the cluster.
func (s serverIdentity) mayHavePeers() bool { return s.id == "" || s.cluster != "" }

func (c *conn) identify(id, cluster string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.identity.id, c.identity.cluster = id, cluster
}

func (c *conn) knownIdentity() serverIdentity {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.identity
}

// outage collects the facts for an EventResumed, from the loss of the connection in use.
type outage struct {
	liveness.Outage
	server      serverIdentity // of the lost connection
	address     string         // its conn.address
	unconfirmed connection.Tally
	takenBack   connection.Tally
	takeBackErr error
	// all has the messages that nats.go has accepted since the last PONG, until it knew of the loss. They are unconfirmed,
	// unless the guard could see them and send them again.
	all       connection.Tally
	canResend bool
}

// recount updates the unconfirmed messages of c, which is the lost connection or a later attempt.
func (o *outage) recount(c *conn) {
	now, before := c.published.recount()
	o.unconfirmed = o.unconfirmed.Plus(now).Minus(before)
	if !c.plain.Load() {
		o.unconfirmed.Bytes = max(o.unconfirmed.Bytes, c.unconfirmedBytes().Bytes)
	}
}

// describe sets the deaf window and the risks of e. c is the connection in use now.
func (o outage) describe(e *connection.Event, c *conn) {
	server := c.knownIdentity()
	o.To, o.IsSameAddress = e.At, c.address == o.address
	o.HasPeers = o.server.mayHavePeers() || server.mayHavePeers()
	o.HasMoved = !o.IsRevived && (server.id == "" || server.id != o.server.id)
	switch {
	case o.IsRevived:
	case o.canResend && c.plain.Load():
		e.Unconfirmed, e.TakenBack = o.unconfirmed, o.takenBack
	case o.all.Messages > 0:
		e.Unconfirmed = connection.Tally{Messages: o.all.Messages, Bytes: max(o.all.Bytes, o.unconfirmed.Bytes)}
	}
	if e.Unconfirmed.Messages > 0 {
		e.TakeBackErr = o.takeBackErr
	}
	o.Describe(e)
}

// addSubscriptionsToOutage records the kinds of subscriptions that the program has now. The caller must not hold mu:
// nats.go calls handlers of the program while it holds the lock of its subscriptions.
func (g *guard) addSubscriptionsToOutage() {
	hasSubs, inGroups := subscriptionKinds(g.nc)
	g.mu.Lock()
	defer g.mu.Unlock()
	g.outage.HasSubs = g.outage.HasSubs || hasSubs
	g.outage.InGroups = g.outage.InGroups || inGroups
}

// addStaleWritesToOutage is called when the stale connection c is closed. Writes that were not held are unconfirmed, too.
func (g *guard) addStaleWritesToOutage(c *conn, takenBack connection.Tally, takeBackErr error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.outage.recount(c)
	g.outage.takenBack = takenBack
	g.outage.takeBackErr = takeBackErr
}

// addLastWritesToOutage is called when nats.go closes c. Unless that is for good, nats.go holds its lock, and puts all later
// messages into its reconnect buffer.
func (g *guard) addLastWritesToOutage(c *conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.loginTried.Load() && c == g.conn && g.nc != nil && !g.isClosed() {
		g.outage.recount(c) // a write may have been in progress at the loss
		g.outage.all = outCountLocked(g.nc).since(*g.confirmed.Load())
	}
}
