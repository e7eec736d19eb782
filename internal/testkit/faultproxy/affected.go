package faultproxy

import (
	"slices"
	"time"

	"vigil/internal/protocol/kitreport"
)

// This file records the connections that a fault affects, and finds out whether their clients have
// replaced them with new connections. AwaitReconnect and AwaitStale wait for that.

// recordFaultLocked sets lastFault just before a fault begins. The new lastFault also includes clients that
// have not recovered from an earlier fault. lastFault stays if the scope has no open connection.
func (p *Proxy) recordFaultLocked(f *faultEffect, s Scope) {
	p.matchMovesLocked()
	inScope := func(c *conn) bool { return c.proxy == p && s.has(c) }
	a := &affectedConns{faultEffect: f, handshakes: p.handshakes, lastID: p.lastID, reported: make(map[*record]kitreport.State)}
	open := make(map[*record]bool)
	silent := make(map[*record]bool) // orphans, and connections outside the scope whose data is held back
	var current []lostConn           // all open connections
	var working []lostConn           // those whose data no earlier fault holds back
	for c := range p.conns {
		held := c.state == stateOpen && c.heldLocked()
		silent[c.rec] = c.state == stateOrphan || held && !inScope(c)
		if c.state != stateOpen || c.rec.handshakeNumber == 0 || c.clientClosedLocked() {
			continue // the client need not replace this connection
		}
		open[c.rec] = true
		a.reported[c.rec] = c.rec.report.State
		l := newLostConn(c.rec)
		if !c.heldLocked() {
			working = append(working, l)
		}
		if inScope(c) {
			c.rec.faultAt = f.at
			c.rec.forgetEarlierLoss()
			l.fault = f
			a.hit = append(a.hit, l)
		}
		current = append(current, l)
	}
	if len(a.hit) == 0 {
		if last := p.ownFault; last != nil {
			last.isOver = p.connectedSinceLocked(last)
		}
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
		m := matchWithTakeovers(last.required(), working)
		for _, pair := range m.pairs {
			if r := pair.working.record; a.reported[r] == kitreport.Standby {
				delete(a.reported, r) // it replaces a lost connection
			}
		}
		missing := slices.DeleteFunc(withFault(m.missing, ""), func(l lostConn) bool {
			// An idle connection may have been a standby connection, which its client does not replace.
			_, hasOthers := a.idRange[l.name]
			return l.idle && hasOthers
		})
		a.setExpected(addMissing(current, missing, m.free))
		// Clients that have not noticed the last fault must still notice it.
		for _, l := range last.hit {
			if silent[l.record] && !l.noticed() {
				a.hit = append(a.hit, l)
			}
		}
	}
	sortByID(a.hit)
	p.serverFaults = slices.DeleteFunc(p.serverFaults, func(old *affectedConns) bool { return old == p.ownFault })
	p.serverFaults = append(p.serverFaults, a)
	p.lastFault = a
	p.ownFault = a
	for c := range p.ownConns {
		c.rec.doomed = open[c.rec] && s.has(c) && f.impact != impactHoldsData
	}
}

// connectedSinceLocked reports whether any client has connected to this broker since the fault a.
func (p *Proxy) connectedSinceLocked(a *affectedConns) bool {
	return slices.ContainsFunc(p.recordsLocked(), func(r *record) bool { return r.server == p.name && r.handshakeNumber > a.handshakes && r.isLoggedIn })
}

// matchLocked finds the replacements for the connections that a fault has affected. If name is not "", only
// connections of the client with that name can be missing.
func (p *Proxy) matchLocked(a *affectedConns, name string) matching {
	m := matchWithTakeovers(a.required(), p.workingLocked())
	m.missing = withFault(m.missing, name)
	return m
}

// workingLocked returns the connections in the cluster that work now, the oldest first.
func (p *Proxy) workingLocked() []lostConn {
	var working []lostConn
	for c := range p.conns {
		connected := c.state == stateOpen && c.rec.isLoggedIn && c.rec.clientClosed.IsZero()
		hasLeft := !c.rec.foundStale.IsZero() && c.clientClosedLocked() // its new dial can be seen before its FIN
		if connected && !hasLeft && c.rec.mayBeInUse() && !c.rec.doomed && c.worksLocked() {
			working = append(working, newReplacement(c.rec))
		}
	}
	sortByID(working)
	return working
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

// matchRedialLocked is called for each new connection c whose handshake a fault holds up. It finds out
// whether a client has noticed the last fault, but has kept its old connection open.
//
// Before the CONNECT, the proxy does not know the client of c. It must not pass a client that has noticed
// nothing, so it requires all of these:
//
//   - The client sends no reports, or the proxy cannot match them because a relay has changed its address.
//   - The old connection has a PING without a PONG.
//   - There are more new connections than clients that are known to have noticed the fault.
//   - No other client can have dialed, or the old connection is of one of Vigil's clients, which always have a
//     heartbeat. For other clients the numbers prove nothing: one client can have several dials open.
func (p *Proxy) matchRedialLocked(c *conn) {
	if p.ownFault == nil {
		return
	}
	p.matchMovesLocked()
	mayBeSameClient := func(r *record) bool { return r.server == p.name && (!c.rec.hasConnect || r.name == c.rec.name) }
	redials := 0
	awaitsPong := make(map[*record]bool)
	for other := range p.ownConns {
		awaitsPong[other.rec] = !other.rec.noticed() && other.awaitsPongLocked()
		newAndUnused := other.rec.id > p.ownFault.lastID && !other.rec.used && mayBeSameClient(other.rec)
		if newAndUnused && other.state < stateClosing && !other.clientClosedLocked() {
			redials++
		}
	}
	noticed := 0
	var dialer *record
	for _, l := range p.ownFault.hit {
		switch {
		case !mayBeSameClient(l.record):
		case l.noticed():
			noticed++
		case l.isWatched() || l.closedByProxy || !l.fault.silent() || !awaitsPong[l.record]:
		case dialer == nil || l.library.isVigil && !dialer.library.isVigil:
			dialer = l.record
		}
	}
	if dialer == nil || redials <= noticed {
		return
	}
	if !dialer.library.isVigil && p.hasOtherDialerLocked(c, dialer) {
		return
	}
	dialer.foundStale = time.Now()
	p.logEvent(dialer, "has noticed: it dials again, and keeps this connection open")
}

// hasOtherDialerLocked reports whether the new connection c may belong to another client than that of old.
// Each client in the cluster whose connection does not work may dial.
func (p *Proxy) hasOtherDialerLocked(c *conn, old *record) bool {
	known := slices.Concat(p.ownFault.required(), p.lastFault.required())
	others := slices.DeleteFunc(known, func(l lostConn) bool {
		return l.record == old || c.rec.hasConnect && l.name != c.rec.name
	})
	return len(p.brokenLocked(others)) > 0
}

// brokenLocked returns the connections in all that are closed or silent now.
func (p *Proxy) brokenLocked(all []lostConn) []lostConn {
	conns := make(map[*record]*conn)
	for c := range p.conns {
		conns[c.rec] = c
	}
	return slices.DeleteFunc(slices.Clone(all), func(l lostConn) bool {
		c := conns[l.record]
		return c != nil && c.state == stateOpen && !c.heldLocked() && !c.clientClosedLocked()
	})
}

// awaitsPongLocked reports whether the client may have sent a PING that has got no PONG. The proxy cannot see
// a PING in encrypted data, or after a full queue.
func (c *conn) awaitsPongLocked() bool {
	mayHidePing := c.proxy.cfg.TLS && c.toBroker.size > 0 || c.toBroker.size >= queueLimit
	return mayHidePing || !c.rec.pingSent.IsZero() || c.toBroker.contains("PING")
}

// matchMovesLocked updates record.moved of the silent connections that are still open. The result can change
// back: among equal clients, only a later event may show which of them has moved.
func (p *Proxy) matchMovesLocked() {
	a := p.lastFault
	if a == nil {
		return
	}
	var noticed, unaware []lostConn
	for _, l := range a.hit {
		if !l.isClosed() {
			l.moved = time.Time{}
		}
		if l.noticed() || l.isClosed() || !l.fault.silent() {
			noticed = append(noticed, l)
		} else {
			unaware = append(unaware, l)
		}
	}
	if len(unaware) == 0 {
		return
	}
	// A new connection may also replace one that the fault has not affected, such as a replica's at another server.
	isHit := make(map[*record]bool)
	for _, l := range a.hit {
		isHit[l.record] = true
	}
	others := slices.DeleteFunc(slices.Clone(a.expected), func(l lostConn) bool { return isHit[l.record] || !l.used })
	noticed = append(noticed, p.brokenLocked(others)...)
	// An unused connection may be a standby connection, which a client opens while it only suspects the broker.
	fresh := slices.DeleteFunc(p.workingLocked(), func(w lostConn) bool { return w.id <= a.lastID || w.idle })
	for _, r := range matchMoves(noticed, unaware, fresh) {
		r.wanted.moved = r.readyAt()
	}
}
