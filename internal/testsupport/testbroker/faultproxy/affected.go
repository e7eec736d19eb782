package faultproxy

import (
	"slices"
	"time"
)

// This file records the connections that a fault affects, and finds out whether their clients have
// replaced them with new connections. AwaitReconnect and AwaitStale wait for that.

// recordFaultLocked sets lastFault just before a fault begins. The new lastFault also includes clients that
// have not recovered from an earlier fault. recordFaultLocked does nothing if the scope has no open
// connection.
func (p *Proxy) recordFaultLocked(f *faultEffect, s Scope) {
	a := &affectedConns{faultEffect: f, handshakes: p.handshakes, lastID: p.lastID}
	open := make(map[*record]bool)
	silent := make(map[*record]bool) // orphans, and connections outside the scope whose data is held back
	var current []lostConn           // all open connections
	var working []lostConn           // those whose data no earlier fault holds back
	for c := range p.conns {
		held := c.state == stateOpen && c.heldLocked()
		silent[c.rec] = c.state == stateOrphan || held && !s.has(c)
		if c.state != stateOpen || c.rec.handshakeNumber == 0 || c.clientClosedLocked() {
			continue // the client need not replace this connection
		}
		open[c.rec] = true
		l := newLostConn(c.rec)
		if !c.heldLocked() {
			working = append(working, l)
		}
		if s.has(c) {
			l.fault = f
			a.hit = append(a.hit, l)
		}
		current = append(current, l)
	}
	if len(a.hit) == 0 {
		return
	}
	a.setExpected(current)
	if last := p.lastFault; last != nil {
		// Find the connections that clients have lost in the last fault and not replaced yet. If a client has
		// replaced a connection and then closed the new one, nothing is missing either.
		for _, r := range p.recordsLocked() {
			if r.handshakeNumber > last.handshakes && !open[r] {
				working = append(working, newLostConn(r))
			}
		}
		missing, free := match(last.required(), working)
		missing = slices.DeleteFunc(withFault(missing, ""), func(l lostConn) bool {
			// An idle connection may have been a standby connection, which its client does not replace.
			_, hasOthers := a.idRange[l.name]
			return l.idle && hasOthers
		})
		a.setExpected(addMissing(current, missing, free))
		// Clients that have not noticed the last fault must still notice it.
		for _, l := range last.hit {
			if silent[l.record] && !l.noticed() {
				a.hit = append(a.hit, l)
			}
		}
	}
	sortByID(a.hit)
	p.lastFault = a
	for c := range p.conns {
		c.rec.doomed = open[c.rec] && s.has(c) && f.impact != impactHoldsData
	}
}

// missingLocked returns the affected connections that their clients have not replaced yet. If name is not
// "", it returns only those of the client with that name. free are the working connections that replace no
// affected one.
func (p *Proxy) missingLocked(a *affectedConns, name string) (missing, free []lostConn) {
	var working []lostConn
	for c := range p.conns {
		connected := c.state == stateOpen && c.rec.gotPong && c.rec.clientClosed.IsZero()
		if connected && !c.rec.doomed && c.worksLocked() {
			working = append(working, newReplacement(c.rec))
		}
	}
	sortByID(working)
	missing, free = match(a.required(), working)
	return withFault(missing, name), free
}

// worksLocked reports whether a connection works, or works again after a fault. Three things are
// required: no fault holds data back now, all data that was held back has been forwarded, and no PING
// that was sent before the fault ended still waits for its PONG.
func (c *conn) worksLocked() bool {
	return !c.heldLocked() && c.toBroker.caughtUp(c.releasedAt) && c.fromBroker.caughtUp(c.releasedAt) &&
		(c.rec.pingSent.IsZero() || c.rec.pingSent.After(c.releasedAt))
}

// heldLocked reports whether a fault holds the connection's data back, in at least one direction.
func (c *conn) heldLocked() bool { return c.flow(ToBroker).held || c.flow(FromBroker).held }

// matchRedialLocked is called for each new connection. It finds out whether a client has noticed
// the last fault, but has kept its old connection open.
//
// The new connection has not sent its CONNECT yet, so the proxy does not know its client. The proxy
// counts connections instead. A client that has noticed a fault has at most one connection on which
// it has not subscribed yet. If there are more such connections than clients that are known to have
// noticed the fault, another client has noticed it, too.
func (p *Proxy) matchRedialLocked() {
	if p.lastFault == nil {
		return
	}
	redials := 0
	for c := range p.conns {
		newAndUnused := c.rec.id > p.lastFault.lastID && !c.rec.used
		if newAndUnused && c.state < stateClosing && !c.clientClosedLocked() {
			redials++
		}
	}
	for _, l := range p.lastFault.hit {
		if l.noticed() {
			redials--
		}
	}
	for _, l := range p.lastFault.hit {
		unaware := !l.noticed() && !l.closedByProxy
		if redials > 0 && unaware && l.fault.silent() {
			l.redialed = time.Now()
			return
		}
	}
}
