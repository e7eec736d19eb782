package guard

import (
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/client/lines"
)

// isUsedTwice is called when nats.go dials. It reports whether another *nats.Conn uses this guard, for example because
// the program has used one nats.Options for two connections.
//
// It decides by the state of the latest transport. A single *nats.Conn closes its transport before it dials again,
// except after a login that failed during a reconnect. And it never dials after Close.
func (g *guard) isUsedTwice() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	c := g.conn
	open := c != nil && !c.hasEnded()
	switch {
	case g.current.State == connection.StateConnecting: // nats.go makes its first connection
		return open && c.loginTried.Load() && !g.hooks.options.RetryOnFailedConnect
	case g.current.State == connection.StateClosed, g.isClosed():
		return true
	default:
		return g.inUse != nil || open && c.stale.Load() != nil
	}
}

// isClosed reports whether the program, or nats.go itself, has closed nc for good. The caller holds mu.
func (g *guard) isClosed() bool { return len(g.ncClosed) > 0 }

// isClosedForGood is isClosed for callers that do not hold mu.
func (g *guard) isClosedForGood() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.isClosed()
}

// isDraining reports whether the program has called Drain.
func (g *guard) isDraining() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return len(g.ncDrains) > 0
}

// willReconnect reports whether nats.go would reconnect if the connection were lost now. Before follow has set
// ncDrains, the guard does not know whether the program has called Drain, so the result is false.
func (g *guard) willReconnect() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.hooks.options.AllowReconnect && g.ncDrains != nil && len(g.ncDrains) == 0
}

// awaitFollow waits until follow has set ncDrains, which shows whether the program has called Drain. This matters if
// the connection is lost right after Connect. The wait is limited, because follow needs nats.go's lock, which a
// blocked write may hold.
func (g *guard) awaitFollow() {
	select {
	case <-g.followed:
	case <-time.After(maxFollowWait):
	}
}

const maxFollowWait = 200 * time.Millisecond

// onFirstConnect is called when nats.go has connected for the first time. It first starts to watch the connection, and
// only then calls methods of nc. They may wait for nats.go's lock, which a write on a dead connection may already
// hold.
func (g *guard) onFirstConnect(nc *nats.Conn) {
	g.mu.Lock()
	c := g.conn
	if c != nil {
		g.nc = nc
	}
	g.mu.Unlock()
	if c == nil {
		// A later option has replaced the guard's dialer. Usually checkLogin detects this, and Connect returns the
		// error. But a later login option has replaced that check as well.
		err := g.reportMisuse(errOtherDialer)
		if handler := nc.ErrorHandler(); handler != nil {
			handler(nc, nil, err)
		}
		return
	}
	c.watch()
	g.onConnected(c, time.Now())
	if c.hasEnded() { // if it ended before onConnected, the loss was not reported
		g.onLoss(c, lines.Ended, c.loss)
	}
	// Owned by nc. Ends when nc is closed.
	go g.follow(nc)
}

// follow watches each new connection until nc is closed.
func (g *guard) follow(nc *nats.Conn) {
	// Do not hold mu here: nats.go holds its lock while it dials, and its dialer locks mu.
	connected, closed := nc.StatusChanged(nats.CONNECTED), nc.StatusChanged(nats.CLOSED)
	// Nothing receives from the next two channels. isClosed and isDraining only check whether they hold a value.
	ncClosed, ncDrains := nc.StatusChanged(nats.CLOSED), nc.StatusChanged(nats.DRAINING_SUBS)
	if nc.IsDraining() { // Drain was called before StatusChanged
		ncDrains <- nats.DRAINING_SUBS
	}
	g.mu.Lock()
	g.ncDrains = ncDrains
	g.mu.Unlock()
	close(g.followed)
	g.latestConn().watch() // nats.go may have reconnected before StatusChanged was called
	done := nc.IsClosed()
	if !done {
		g.mu.Lock()
		g.ncClosed = ncClosed
		if !g.isClosed() {
			g.emitDeferredLoss()
		}
		g.mu.Unlock()
	}
	for !done {
		select {
		case <-connected:
			// Call no method of nc here: nats.go may hold its lock for long now, while it sends the buffered messages.
			g.latestConn().watch()
		case <-closed:
			done = true
		}
	}
	g.onClosed(nc)
}

// hasConnected reports whether nats.go has ever connected through the guard.
func (g *guard) hasConnected() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.nc != nil
}

// isInUse reports whether c is the connection in use.
func (g *guard) isInUse(c *conn) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inUse == c
}

// latestConn returns the transport that was dialled last, or nil before the first dial.
func (g *guard) latestConn() *conn {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.conn
}

// onDialled is called with each new transport, and closes the previous one. If the previous one still holds messages,
// c must send them.
func (g *guard) onDialled(c *conn) {
	g.mu.Lock()
	previous := g.conn
	g.conn, g.known.id = c, ""
	g.mu.Unlock()
	if previous != nil {
		c.previous = previous.previous
		if previous.holdsData() {
			c.previous = previous
		}
		previous.Close() // nats.go leaves it open if the handshake on it failed during a reconnect
	}
	if m := g.merger.Load(); m != nil {
		m.do(func() { m.ownDialled(c) })
		// Owned by c. Ends when nats.go has tried to log in.
		go g.yieldIfRefused(c)
	}
}
