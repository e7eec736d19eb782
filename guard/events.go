package guard

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/search"
)

// emitRetrying is called before each attempt to connect. It emits EventRetrying, except for the very first attempt.
func (g *guard) emitRetrying(server string) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.current.State != connection.StateReconnecting && g.lastErr == nil {
		return
	}
	g.emitDeferredLoss()
	g.current.Attempt++
	g.current.Next = time.Now()
	g.emit(connection.Event{Kind: connection.EventRetrying, At: g.current.Next, Server: server, Attempt: g.current.Attempt, Next: g.current.Next, Err: g.lastErr})
}

// attemptFailed records why an attempt to connect has failed. The next EventRetrying has this error.
func (g *guard) attemptFailed(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.lastErr = err
}

// reportMisuse emits an event with err, and returns err. It is for mistakes in the program's options, with which the
// guard cannot work. With nats.RetryOnFailedConnect, nats.Connect would not return such an error.
func (g *guard) reportMisuse(err error) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	now := time.Now()
	g.lastErr = err
	g.current.Attempt++
	g.emit(connection.Event{Kind: connection.EventRetrying, At: now, Next: now, Server: "any server", Attempt: g.current.Attempt, Err: err})
	return err
}

// onConnected is called after the first connect, and for each PONG on c. After a reconnect, the first PONG shows
// that the subscriptions are in effect, because nats.go has sent them before the PING.
func (g *guard) onConnected(c *conn, at time.Time) {
	if g.isInUse(c) {
		return
	}
	g.addSubscriptionsToOutage()
	g.mu.Lock()
	reported := g.inUse == c
	// The first connection is reported even if it has already ended. onFirstConnect then reports its loss.
	unusable := c.stale.Load() != nil || g.current.Loss != nil && c.hasEnded()
	if reported || unusable || g.current.State == connection.StateClosed {
		g.mu.Unlock()
		return
	}
	g.inUse, g.lastErr, g.connectedEvent = c, nil, &connection.Event{Kind: connection.EventConnected, At: at}
	g.driver.open(c, at)
	g.current.State, g.current.Since, g.current.Attempt, g.current.Next = connection.StateConnected, at, 0, time.Time{}
	g.current.Server = c.name()
	g.mu.Unlock()
	// Owned by c. Ends when no write holds nats.go's lock.
	go g.queryServer(c)
}

// emitConnected emits connectedEvent, if c is still in use. The caller holds mu.
func (g *guard) emitConnected(c *conn) {
	if e := g.connectedEvent; e != nil && g.inUse == c {
		e.Server = c.name()
		if e.Kind == connection.EventResumed {
			g.outage.RoutesBackAt = g.order.silentIDs.RoutesBackAt(c.knownIdentity().id, e.At)
			g.outage.describe(e, c)
		}
		g.connectedEvent = nil
		g.emit(*e)
	}
}

// queryServer gets the name, version and URL of c's server from nats.go, and then emits connectedEvent. It runs in
// its own goroutine, because the methods of nats.go may wait for a blocked write.
func (g *guard) queryServer(c *conn) {
	nc := g.nc
	name, version, secure := nc.ConnectedServerName(), nc.ConnectedServerVersion(), tlsVersion(nc)
	u, err := url.Parse(nc.ConnectedUrl())
	if err == nil && u.Host != "" && c.address != inProcess {
		c.rename(u.Scheme + "://" + u.Host) // without user, password and token
	}
	if ip, err := nc.GetClientIP(); err == nil && !c.hasEnded() {
		c.addInfo(search.Info{ClientIP: ip.String()})
	}
	g.learnServers(c)
	g.mu.Lock()
	if g.inUse == c {
		g.current.Server, g.current.ServerName, g.current.ServerVersion, g.current.TLS = c.name(), name, version, secure
		g.emitConnected(c)
	}
	g.mu.Unlock()
	g.tickForMerger()
	g.refreshDrops()
	g.targets(context.Background(), c) // stores the addresses of all servers, in case DNS fails during a later search
}

// onAlive is called when data has arrived on c after it was stale.
func (g *guard) onAlive(c *conn) {
	g.addSubscriptionsToOutage()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.driver.own == c && !c.hasEnded() {
		g.driver.step(lines.Event{Kind: lines.Alive})
	}
}

// reportResumed carries out lines.ReportResumed. The event of a new connection waits for queryServer. The caller holds mu.
func (g *guard) reportResumed(c *conn, loss *connection.Loss, o liveness.Outage) {
	e := connection.Event{Kind: connection.EventResumed, At: o.To, Server: c.name(), Loss: loss, Attempt: g.current.Attempt}
	if !o.IsRevived {
		g.connectedEvent = &e
		return
	}
	c.markAlive()
	if g.current.State != connection.StateReconnecting { // the program has called Close
		return
	}
	g.outage.IsRevived = true
	g.outage.describe(&e, c)
	g.emit(e)
	g.inUse, g.lastErr = c, nil
	g.current.State, g.current.Since, g.current.Loss, g.current.Attempt, g.current.Next = connection.StateConnected, e.At, nil, 0, time.Time{}
}

// onLoss is called with lines.Stale when c becomes stale, and with lines.Ended when it is closed.
func (g *guard) onLoss(c *conn, kind lines.EventKind, loss *connection.Loss) {
	if g.parent != nil {
		defer g.parent.tick()
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.driver.own == c {
		g.driver.lose(kind, loss)
		return
	}
	if c.watched.Load() { // c was lost before its subscriptions were confirmed: a failed attempt
		g.lastErr = loss
	}
	if kind == lines.Ended && c.published.unconfirmed().Messages > 0 {
		g.outage.recount(c)
		g.outage.takenBack = connection.Tally{} // they came first, and are unconfirmed now
	}
}

// reportLost carries out lines.ReportLost. The caller holds mu.
func (g *guard) reportLost(c *conn, loss *connection.Loss, o liveness.Outage) {
	g.emitConnected(c)
	g.inUse, g.lostRTT = nil, c.idleRTT()
	g.current.LastHeard, g.current.RTT, g.current.Loss = c.Activity.LastHeard(), c.roundTrip(), loss
	if g.isClosed() || g.current.State == connection.StateClosed {
		return // EventClosed reports it
	}
	g.current.State, g.current.Since = connection.StateReconnecting, loss.At
	unconfirmed, _ := c.published.recount()
	if !c.plain.Load() {
		unconfirmed = c.unconfirmedBytes()
	}
	o.RoutesLagSince, o.SilentServers = c.Activity.RoutesLagSince(), g.order.silent.Except(c.address, loss.At)
	g.outage = outage{Outage: o, server: c.knownIdentity(), address: c.address, unconfirmed: unconfirmed, canResend: c.plain.Load() && g.hooks.options.ReconnectBufSize >= 0}
	g.order.lost, g.order.plan = c, nil
	lost := connection.Event{Kind: connection.EventLost, At: loss.At, Server: loss.Server, Loss: loss, Unconfirmed: unconfirmed}
	if g.ncClosed == nil && errors.Is(loss, errByNATS) { // see emitDeferredLoss
		g.deferredLoss = &lost
		return
	}
	g.emit(lost)
}

// emitDeferredLoss emits the EventLost that reportLost has deferred, if there is one. The caller holds mu.
//
// If the program has called Close, there must be no EventLost. But until the goroutine guard.follow runs, reportLost
// cannot know whether it has. So reportLost defers the event if nats.go closes the connection that early.
func (g *guard) emitDeferredLoss() {
	if g.deferredLoss != nil {
		g.emit(*g.deferredLoss)
		g.deferredLoss = nil
	}
}

// onState sets the state in Status to connected or suspect, as the detector of c reports it.
func (g *guard) onState(c *conn, state heartbeat.State, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	next := connection.StateConnected
	if state == heartbeat.StateSuspect {
		next = connection.StateSuspect
	}
	if g.inUse == c && g.current.State != next && g.current.State != connection.StateClosed {
		g.current.State, g.current.Since = next, now
	}
}

// onClosed emits EventClosed when nats.go has closed the connection for good. The event has the reason, unless the
// program itself has closed the connection.
func (g *guard) onClosed(nc *nats.Conn) {
	g.resolver.Close()
	lastError, errorHandler := nc.LastError(), nc.ErrorHandler()
	if errors.Is(lastError, nats.ErrNoServers) && len(nc.Servers()) > 0 {
		lastError = nil // not the reason: nats.go also sets ErrNoServers if the program calls Close between two attempts
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.current.State == connection.StateClosed {
		return
	}
	now := time.Now()
	e := connection.Event{Kind: connection.EventClosed, At: now, Err: endReason(lastError, len(g.ncDrains) > 0, nc.Opts.IgnoreAuthErrorAbort, g.current, g.lastErr, now)}
	if g.current.State == connection.StateReconnecting || g.conn.closing().IsLate(now) { // Close may not wait until a server has them
		e.Unconfirmed = outCountLocked(nc).since(*g.confirmed.Load())
	}
	g.current.State, g.current.Since = connection.StateClosed, now
	close(g.closed)
	g.setNextServer(nil)
	g.emit(e)
	if g.eventsUnused && e.Err != nil && errorHandler != nil {
		// Owned by the guard. Ends when the program's handler returns.
		go errorHandler(nc, nil, fmt.Errorf("guard: %w", e.Err))
	}
}

// status returns the result of Status.
func (g *guard) status() connection.Status {
	g.mu.Lock()
	s, c := g.current, g.inUse
	if c == nil && s.State == connection.StateConnecting && g.conn != nil && !g.conn.hasEnded() {
		c = g.conn // nats.Connect has returned, but onConnected was not called yet
		s.State, s.Server = connection.StateConnected, c.name()
	}
	g.mu.Unlock()
	if c != nil {
		c.describe(&s)
	}
	return s
}

// emit queues an event for OnEvent and Logger.
func (g *guard) emit(e connection.Event) {
	g.hub.Emit(e)
	if g.delivering.CompareAndSwap(false, true) {
		// Owned by the guard. Ends when no event is queued.
		go g.deliver()
	}
}

// deliver passes queued events to Logger and OnEvent.
func (g *guard) deliver() {
	for {
		e, ok, _ := g.hub.Take(g.queue)
		if !ok {
			g.delivering.Store(false)
			// An event may have been queued since Take.
			if !g.hub.Waits(g.queue) || !g.delivering.CompareAndSwap(false, true) {
				return
			}
			continue
		}
		g.log.Write(e)
		if g.cfg.OnEvent != nil {
			g.cfg.OnEvent(e)
		}
	}
}
