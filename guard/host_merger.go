package guard

import (
	"errors"
	"fmt"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/twolines"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/merge"
)

// mergerFor returns the connection's merger, and creates it at the first call.
func (g *guard) mergerFor(nc *nats.Conn) *twolines.Merger {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.merger.Load() == nil {
		g.merger.Store(twolines.NewMerger(mergerHost{g}, nc, g.latest))
	}
	return g.merger.Load()
}

// mergerHost is a guard as a twolines.Host. That interface describes the methods.
type mergerHost struct{ *guard }

func (g mergerHost) Tick()                         { g.tick() }
func (g mergerHost) Done() <-chan struct{}         { return g.client.Done() }
func (g mergerHost) OnSlow(sub *nats.Subscription) { g.drops.add(sub) }

func (g mergerHost) Track(sub *nats.Subscription, handled func() int64) (untrack func()) {
	g.stalls.add(sub, handled)
	return func() { g.stalls.remove(sub) }
}

func (g mergerHost) Servers(now time.Time) twolines.Servers {
	g.mu.Lock()
	defer g.mu.Unlock()
	return twolines.Servers{
		Own:        g.current.Server,
		IsStarting: g.isStartingLocked(),
		IsOwnKnown: g.known.id != "",
		Silent:     g.order.silent.Except("", now),
		SearchErr:  g.driver.spareRefusalLocked(),
		Obstacle:   g.obstacleLocked(),
	}
}

func (g mergerHost) SetStatus(s twolines.Status, e *connection.Event) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.current.Protection = s.Protection
	g.current.ProtectionErr = s.ProtectionErr
	g.current.SecondLine = s.SecondLine
	switch {
	case e == nil, g.isClosedLocked():
	case g.isStartingLocked():
		g.deferred.protection = e
	default:
		g.events.emit(*e)
	}
}

func (g mergerHost) OnCompared(sum merge.Summary, isWaiting bool) {
	g.step(lines.Event{Kind: lines.Compared, Summary: sum, IsWaiting: isWaiting})
}

var (
	// A server keeps a message away only from the connection that has sent it, and below TLS the
	// guard cannot read what the program publishes.
	errNoEcho = errors.New("with nats.NoEcho, a second server would send the program its own " +
		"messages; publish on another connection, or remove that option")
	errInProcess = fmt.Errorf("%w: nats.InProcessServer reaches only one server",
		connection.ErrNoSecondServer)
)

// obstacleLocked returns the reason why no extra connection can help, or nil.
func (g *guard) obstacleLocked() error {
	known := &g.known
	switch {
	case g.hooks.options.NoEcho:
		return errNoEcho
	case known.inUse == "": // too early to know; during a reconnect, the last server counts
		return nil
	case !liveness.MayHaveSecond(known.cluster, known.name, len(known.Servers)):
		return connection.ErrNoCluster
	case g.hooks.server != nil:
		return errInProcess
	}
	return nil
}
