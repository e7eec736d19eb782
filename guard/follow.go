package guard

import (
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/client/lines"
)

// onFirstConnect is called when nats.go has connected for the first time. It first starts to watch
// the transport, and only then calls methods of nc. They may wait for nats.go's lock, which a write
// to a dead server may already hold.
func (g *guard) onFirstConnect(nc *nats.Conn) {
	c := g.latestTransport()
	if c == nil {
		// A later option has replaced the guard's dialer. Usually hookLogin detects this, and
		// Connect returns the error. But a later login option has replaced that hook as well.
		err := g.reportMisuse(errOtherDialer)
		if handler := nc.ErrorHandler(); handler != nil {
			handler(nc, nil, err)
		}
		return
	}
	g.client.SetConn(nc)
	c.Watch()
	g.onConnected(c, time.Now())
	if loss := c.EndLoss(); loss != nil { // an end before onConnected was not reported
		c.End(loss) // waits until the unconfirmed messages are known
		g.onLoss(c, lines.Ended, loss)
	}
	// Owned by nc. Ends when nc is closed.
	go g.follow(nc)
}

// follow watches each new transport until nc is closed. StatusChanged reports only later changes,
// so follow also looks at the present state.
func (g *guard) follow(nc *nats.Conn) {
	defer g.onClosed(nc)
	connected := nc.StatusChanged(nats.CONNECTED)
	closed := nc.StatusChanged(nats.CLOSED)
	closeSignal := nc.StatusChanged(nats.CLOSED) // for IsClosed: the loop below empties closed
	drainSignal := nc.StatusChanged(nats.DRAINING_SUBS)
	if nc.IsDraining() {
		drainSignal <- nats.DRAINING_SUBS
	}
	g.client.SetDrainSignal(drainSignal)
	g.latestTransport().Watch()
	if nc.IsClosed() {
		return
	}
	g.setCloseSignal(closeSignal)
	for {
		select {
		case <-connected:
			// Call no method of nc here: nats.go may hold its lock for long now, while it sends the
			// buffered messages.
			g.latestTransport().Watch()
		case <-closed:
			return
		}
	}
}

// setCloseSignal lets the guard distinguish the program's Close from a loss. It emits a loss that
// was deferred until then, and holds mu, so that none is deferred later.
func (g *guard) setCloseSignal(signal chan nats.Status) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.client.SetCloseSignal(signal)
	if !g.client.IsClosed() {
		g.emitDeferredLossLocked()
	}
}
