package guard

import (
	"time"

	"vigil/connection"
	"vigil/guard/internal/transport"
	"vigil/heartbeat"
	"vigil/internal/client/lines"
)

// transportHost is a guard as a transport.Host. That interface describes the methods.
type transportHost struct{ *guard }

func (g transportHost) IsInUse(c *transport.Conn) bool { return g.isInUse(c) }

func (g transportHost) Emit(e connection.Event) { g.events.emit(e) }

func (g transportHost) OnState(c *transport.Conn, state heartbeat.State, now time.Time) {
	next := connection.StateConnected
	if state == heartbeat.StateSuspect {
		next = connection.StateSuspect
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	mayChange := g.inUse == c && g.current.State != connection.StateClosed
	if mayChange && g.current.State != next {
		g.setStateLocked(next, now)
	}
}

func (g transportHost) OnPong(c *transport.Conn, pong transport.Pong) {
	g.onConnected(c, pong.At)
	g.root().tickForMerger()
	switch {
	case pong.MayHaveNewServers:
		g.learnServers(c)
		g.refreshDrops()
	case g.merger.Load() != nil:
		// The program may have replaced the error handler. Hook it at each PONG, so that a refused
		// subscription never counts as protected.
		g.rehookErrors(g.client.Conn())
	}
}

func (g transportHost) OnStale(c *transport.Conn, loss *connection.Loss) {
	root := g.root()
	root.resolver.Hurry()
	root.recordSilence(c)
	if g.isExtra() { // the parent searches for the next one before this one has ended
		root.avoidServer(c)
	}
	g.onLoss(c, lines.Stale, loss)
	g.addSubscriptionsToOutage()
}

// OnStillStale lets the machine see a Drain or a Close of the program.
func (g transportHost) OnStillStale() { g.tick() }

func (g transportHost) OnAlive(c *transport.Conn) {
	g.addSubscriptionsToOutage()
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.driver.own == c && !c.HasEnded() {
		g.driver.stepLocked(lines.Event{Kind: lines.Alive})
	}
}

func (g transportHost) OnEnd(c *transport.Conn, e transport.Ending) {
	if e.WasStale {
		g.mu.Lock()
		g.outage.addEnding(c, e)
		g.mu.Unlock()
	}
	if e.Loss.Cause.Stale() {
		g.root().avoidServer(c)
	}
	g.onLoss(c, lines.Ended, e.Loss)
}

// OnClose counts the unconfirmed messages of c for the last time. nats.go puts all later messages
// into its reconnect buffer.
func (g transportHost) OnClose(c *transport.Conn) {
	g.mu.Lock()
	defer g.mu.Unlock()
	reconnects := g.hasConnected() && !g.client.IsClosed() // then nats.go holds its lock
	if reconnects && c == g.latest && c.HasTriedLogin() {
		g.outage.recount(c) // a write may have been in progress at the loss
		g.outage.sinceLastPong = g.client.CountLossLocked()
	}
}

func (g transportHost) AwaitClosedEvent() { g.events.awaitClosed() }
