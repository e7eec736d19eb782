package proxy

//vigil:pure

import (
	"errors"
	"time"

	"vigil/connection"
	"vigil/internal/client/liveness"
)

// gap is a deaf window that has begun.
type gap struct {
	loss      *connection.Loss
	server    *server
	lastHeard time.Time
	absentAt  time.Time // when the session ended

	outage liveness.Outage // has the facts of all connections that the client has had since the loss
	// wasSilentAgain is set if a later connection was stale for a while, before it confirmed the subscriptions.
	wasSilentAgain bool
}

// include adds the facts of one of the client's connections.
func (g *gap) include(s *server, subs interest) {
	o := &g.outage
	o.HasPeers = o.HasPeers || s.hasPeers.Load()
	o.HasMoved = o.HasMoved || s.id.ID != g.server.id.ID
	o.IsSameAddress = s != g.server && s.address == g.server.address
	o.HasSubs, o.InGroups = o.HasSubs || subs.hasSubs, o.InGroups || subs.inGroups
}

// resumed returns the event that ends the gap at a connection to s. That may be the connection that was stale.
func (g *gap) resumed(s *server, now time.Time) connection.Event {
	o := g.outage
	mayLackRoutes := g.wasSilentAgain && o.HasPeers && o.HasSubs
	o.To, o.IsRevived = now, s == g.server || mayLackRoutes
	o.RoutesLagSince = g.server.Activity.RoutesLagSince()
	e := connection.Event{Kind: connection.EventResumed, At: now, Loss: g.loss}
	o.Describe(&e)
	return e
}

var errNoCopy = errors.New("the proxy keeps no copy of them")
