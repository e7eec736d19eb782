package guard

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard/internal/transport"
	"vigil/guard/internal/twolines"
	"vigil/heartbeat"
	"vigil/internal/client/liveness"
	"vigil/internal/client/repeat"
	"vigil/internal/client/search"
)

// Config configures a guard. The zero value of each field is its default. Do not change a Config
// after passing it on.
type Config struct {
	// Heartbeat sets how soon a dead server is detected, for example
	// heartbeat.Within(5 * time.Second). Nil means 2 s.
	Heartbeat heartbeat.Method

	// PausedWait is how long the guard waits for a paused server: the process does not answer, but
	// its kernel does. The guard cannot detect that if your dialer hides the socket. A reset ends the
	// wait. With a negative value, the guard changes servers as soon as another one answers.
	//
	// With 0, it waits 5 s, but only if a server answers at another address, and there is no
	// evidence of a proxy. If no server answers, it closes the connection after 8 s.
	//
	// A positive value applies everywhere: also behind one address or a proxy, and, if it is above
	// 8 s, to the only server. A minute suits a single server. nats.go calls its DisconnectHandler
	// only after the wait. A TCP proxy or load balancer also acknowledges data for a dead server,
	// which then costs the whole wait, unless the proxy closes the connection.
	PausedWait time.Duration

	// ResendUnacknowledged saves the last one or two messages before a power loss, and can cause
	// duplicates.
	//
	// When the guard leaves a server whose machine does not acknowledge, it always publishes those
	// messages again that have never left this machine. With this field, it adds those that have
	// left, but were not acknowledged by TCP. They arrive twice if only the acknowledgement was
	// lost. Both need Linux, and a connection without TLS, WebSocket or a proxy.
	ResendUnacknowledged bool

	// OnEvent is called with each event, one after another. The connection does not wait for it. If
	// OnEvent is slow and more than 256 events are queued, the oldest are dropped and counted in
	// Event.Missed.
	OnEvent func(connection.Event)

	// Logger gets one record for each event, with its cause, the deaf window (the time in which
	// messages may have been missed) and other attributes. Events that may mean lost messages, such
	// as a lost connection, are warnings. Nil logs nothing. If OnEvent is nil as well, the guard
	// calls nats.ErrorHandler when nats.go has stopped reconnecting; its default prints to standard
	// error.
	Logger *slog.Logger
}

// Option returns an option for nats.Connect that guards the connection. It must be the last option.
// If several connections use the same list of options, each gets a guard of its own. They all call
// OnEvent, possibly at the same time.
func Option(cfg Config) nats.Option {
	return func(o *nats.Options) error {
		_, err := newGuard(cfg, o, nil)
		return err
	}
}

// guardOf returns the guard of a connection, or nil if it has none.
func guardOf(nc *nats.Conn) *guard {
	if nc == nil {
		return nil
	}
	if d, ok := nc.Opts.CustomDialer.(*dialer); ok {
		return d.guard
	}
	return nil
}

// clientName is the name of the guard in logs, reports and metrics.
const clientName = "guard"

// guard watches one nats.Conn.
type guard struct {
	// Fixed after construction.
	cfg    Config
	hooks  hooks
	client *transport.Client
	events *emitter
	parent *guard // for an extra connection, the guard of the program's connection; else nil

	// These have locks of their own.
	drops         dropCounter
	stalls        stallFinder
	resolver      search.Resolver
	repeater      repeat.Repeater
	consumerPause sharedPause

	merger atomic.Pointer[twolines.Merger] // nil before the first Subscription; set with mu held

	mu sync.Mutex

	// Guarded by mu.
	numDials  int               // of nats.go
	latest    *transport.Conn   // dialled last; nil before the first dial
	inUse     *transport.Conn   // has its subscriptions confirmed, and is not lost; or nil
	current   connection.Status // without the fields that the transport in use sets
	outage    outage            // since the last loss
	deferred  deferredEvents
	lastErr   error // of the last attempt to connect
	known     serverList
	order     serverOrder
	driver    driver
	candidate *candidate // nil if nats.go chooses the next server
}

// newGuard adds a guard to the options of a connection.
func newGuard(cfg Config, o *nats.Options, parent *guard) (*guard, error) {
	if cfg.Heartbeat == nil {
		cfg.Heartbeat = heartbeat.Default()
	}
	if err := cfg.Heartbeat.Validate(); err != nil {
		return nil, fmt.Errorf("guard: %w", err)
	}
	if _, hasGuard := o.CustomDialer.(*dialer); hasGuard {
		return nil, errors.New("guard: two guard.Option for one connection; one is enough")
	}
	transports := transport.Config{
		Options:              o,
		Heartbeat:            cfg.Heartbeat,
		ResendUnacknowledged: cfg.ResendUnacknowledged,
	}
	if parent != nil {
		transports.Program = parent.client
	}
	g := &guard{
		cfg:     cfg,
		client:  transport.NewClient(transports),
		events:  newEmitter(cfg.OnEvent, liveness.NewLog(cfg.Logger, clientName, o.Name)),
		parent:  parent,
		current: connection.Status{Since: time.Now()},
	}
	g.driver = newDriver(g)
	g.hook(o)
	return g, nil
}

// isExtra reports whether g guards an extra connection. That never reconnects, and its parent
// reports its loss.
func (g *guard) isExtra() bool { return g.parent != nil }

// root returns the guard of the program's connection.
func (g *guard) root() *guard { return cmp.Or(g.parent, g) }

// hasConnected reports whether nats.go has ever connected through the guard.
func (g *guard) hasConnected() bool { return g.client.Conn() != nil }

// isClosedLocked reports whether the nats.Conn is closed. Unlike client.IsClosed, it also detects a
// Close before SetCloseSignal.
func (g *guard) isClosedLocked() bool {
	return g.client.IsClosed() || g.current.State == connection.StateClosed
}

func (g *guard) latestTransport() *transport.Conn {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.latest
}

func (g *guard) transportInUse() *transport.Conn {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.inUse
}

func (g *guard) isInUse(c *transport.Conn) bool { return g.transportInUse() == c }
