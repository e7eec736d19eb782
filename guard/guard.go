package guard

import (
	"fmt"
	"log/slog"
	"sync"
	"sync/atomic"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/client/lines"
	"vigil/internal/client/liveness"
	"vigil/internal/client/repeat"
	"vigil/internal/client/search"
)

// Config configures a guard. The zero value of each field is its default. Do not change a Config after passing it on.
type Config struct {
	// Heartbeat sets how soon a dead server is detected, for example heartbeat.Within(5 * time.Second). Nil means 2 s.
	Heartbeat heartbeat.Method

	// PausedWait is for a server that is paused while another server answers: the guard waits this long for the paused
	// one before it changes to the other. 0 means 5 s. With a negative value it does not wait. The guard detects a
	// paused server only on Linux: the process does not answer, but its kernel still acknowledges data.
	//
	// A TCP proxy also acknowledges data for a dead server. So the guard does not wait if it has evidence of a proxy. It
	// cannot detect a proxy on another machine that is close to the servers, such as a load balancer: set -1 there.
	PausedWait time.Duration

	// ResendUnacknowledged saves the last one or two messages before a power loss, and can cause duplicates.
	//
	// When the guard leaves a server whose machine does not acknowledge, it always publishes those messages again that have
	// never left this machine. With this field, it adds those that have left, but were not acknowledged by TCP. They arrive
	// twice if only the acknowledgement was lost. Both need Linux, and a connection without TLS, WebSocket or a proxy.
	ResendUnacknowledged bool

	// OnEvent is called with each event, one after another. The connection does not wait for it. If OnEvent is slow and
	// more than 256 events are queued, the oldest are dropped and counted in Event.Missed.
	OnEvent func(connection.Event)

	// Logger gets one record for each event, with its cause, the deaf window (the time in which messages may have been
	// missed) and other attributes. Events that may mean lost messages, such as a lost connection, are warnings. Nil
	// logs nothing. If OnEvent is nil as well, the guard calls nats.ErrorHandler when nats.go has stopped reconnecting;
	// its default prints to standard error.
	Logger *slog.Logger
}

// Option returns an option for nats.Connect that guards the connection. It must be the last option. If several
// connections use the same list of options, each gets a guard of its own. They all call OnEvent, possibly at the same
// time.
func Option(cfg Config) nats.Option {
	return func(o *nats.Options) error {
		g, err := newGuard(cfg)
		if err != nil {
			return err
		}
		return g.hook(o)
	}
}

// Status returns the status of a guarded connection. It never waits for the connection. For a health check:
//
//	if since, deaf := guard.Status(nc).Deaf(); deaf {
//
// With TLS or a WebSocket, Unconfirmed counts only bytes. For a connection without a guard, Status returns the zero Status,
// whose Deaf returns true.
func Status(nc *nats.Conn) connection.Status {
	if g := guardOf(nc); g != nil {
		return g.status()
	}
	return connection.Status{}
}

// Client returns a guarded connection as a connection.Reporter, for package health:
//
//	http.Handle("/", health.Handler(guard.Client(nc)))
//
// Health checks of a connection without a guard fail.
func Client(nc *nats.Conn) connection.Reporter { return reporter{nc} }

// client is the name of the guard in errors, reports and metrics.
const client = "guard"

// reporter is the result of Client.
type reporter struct{ nc *nats.Conn }

// Report makes reporter a connection.Reporter. nats.go's own Stats would wait while a write is blocked.
func (r reporter) Report() connection.Report {
	g := guardOf(r.nc)
	if g == nil {
		return connection.Report{Client: client, At: time.Now()}
	}
	report := connection.Report{Client: client, Name: r.nc.Opts.Name, Stats: g.hub.Stats()}
	report.Stats.InMessages = int64(atomic.LoadUint64(&r.nc.InMsgs))
	report.Stats.InBytes = int64(atomic.LoadUint64(&r.nc.InBytes))
	report.Stats.Dropped.Messages, report.Refusals = g.drops.update(), g.drops.refusals.Load()
	report.Stats.Repeats = g.repeater.Repeats()
	if m := g.merger.Load(); m != nil {
		report.Stats.SecondLines, report.Stats.Saved = m.adopted.Load(), m.saved.Load()
	}
	report.HangsSince = g.stalls.since(r.nc, time.Now())
	report.Status = g.status()
	return g.hub.Complete(report, time.Now())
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

// guard watches one *nats.Conn.
type guard struct {
	// Fixed after construction.
	cfg          Config
	eventsUnused bool // there is neither OnEvent nor Logger
	hooks        hooks

	hub        liveness.Hub    // gets all events, and counts them for Stats
	queue      *liveness.Queue // events of hub that are not delivered yet
	delivering atomic.Bool     // a goroutine runs deliver now
	log        *liveness.Log   // used only by that goroutine

	drops    dropCounter
	stalls   stallFinder
	resolver search.Resolver
	repeater repeat.Repeater

	confirmed atomic.Pointer[outCount] // before the last PING that was answered

	merger atomic.Pointer[merger] // nil without a Subscription; changed with mu held
	parent *guard                 // for an extra connection, the guard of the program's connection; else nil

	closed   chan struct{} // closed with EventClosed
	followed chan struct{} // closed when follow has set ncDrains

	dialing chan struct{} // holds a token while the program's own dialer or a login callback runs: one at a time

	mu sync.Mutex

	// Guarded by mu.
	nc             *nats.Conn        // nil until nats.go has connected for the first time, then fixed
	ncDrains       chan nats.Status  // holds a value after nc has started to drain; nil until follow runs
	ncClosed       chan nats.Status  // holds a value after nc was closed; nil until follow runs
	conn           *conn             // the transport that was dialled last
	inUse          *conn             // the transport in use; nil if it is stale or lost
	learned        liveness.Learned  // round trips that the detector of the last connection has measured
	lostRTT        time.Duration     // conn.idleRTT of the last transport that was lost
	current        connection.Status // without the fields that conn.describe sets
	outage         outage            // since the last loss
	connectedEvent *connection.Event // the EventConnected or EventResumed of inUse, until it is emitted
	deferredLoss   *connection.Event // an EventLost that is not emitted yet: see emitDeferredLoss
	lastErr        error             // of the last attempt to connect
	known          serverList        // nats.go's servers
	order          serverOrder
	driver         driver
	nextServer     *candidate // the server that nats.go must dial next; nil if nats.go chooses
}

func newGuard(cfg Config) (*guard, error) {
	if cfg.Heartbeat == nil {
		cfg.Heartbeat = heartbeat.Default()
	}
	if err := cfg.Heartbeat.Validate(); err != nil {
		return nil, fmt.Errorf("guard: %w", err)
	}
	if cfg.PausedWait == 0 {
		cfg.PausedWait = lines.DefaultPausedWait
	}
	g := &guard{cfg: cfg, closed: make(chan struct{}), followed: make(chan struct{}), dialing: make(chan struct{}, 1), eventsUnused: cfg.OnEvent == nil && cfg.Logger == nil, current: connection.Status{Since: time.Now()}}
	g.confirmed.Store(new(outCount))
	g.queue, g.driver = g.hub.Add(), newDriver(g)
	return g, nil
}
