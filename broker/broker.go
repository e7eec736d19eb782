package broker

import (
	"context"
	"crypto/rand"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"
	"time"

	"vigil/broker/internal/mem"
	"vigil/broker/internal/monitor"
	"vigil/broker/internal/service"
	"vigil/broker/internal/stale"
	"vigil/broker/internal/throttle"
	"vigil/internal/wire"
)

// Version is the version that the broker reports to clients in INFO. Clients derive from it which
// features the server has. So it is the version of the nats-server with the same core protocol.
const Version = service.Version

// Broker is a running broker. Its methods may be called concurrently.
type Broker struct {
	// Fixed after Start.
	info           wire.InfoLine // INFO fields that are the same for all clients
	listener       net.Listener
	listeners      []net.Listener // Config.Listeners
	leafListener   net.Listener   // nil without Config.LeafPort
	started        time.Time
	log            *slog.Logger
	liveness       *stale.Checker
	memory         *mem.Budget
	monitor        *monitor.Monitor
	monitorServer  *monitor.HTTPServer // the monitor's HTTP server; nil without monitoring
	loginSlots     *throttle.Slots     // limits slow password checks
	handshakes     handshakes
	refusedLogins  throttle.Rate // counts log records about refused logins
	deniedSubjects throttle.Rate // counts log records about subjects that a client may not use
	participants   []Participant // Config.Participants
	onReload       func() error  // Config.OnReload
	joined         []Participant // the participants whose Join has succeeded
	events         accountEvents
	// lifetime is the context of logins that are being checked. Shutdown cancels it.
	lifetime       context.Context
	cancelLifetime context.CancelFunc

	settings  atomic.Pointer[settings]    // the current configuration; Reload replaces it
	reloading sync.Mutex                  // held by Reload, so that only one runs at a time
	leaves    atomic.Pointer[[]*leaf]     // one for each of Config.LeafRemotes
	accepted  atomic.Pointer[[]*leafNode] // see leafNodes; changes under mu
	accounts  accounts                    // the routing tables of all accounts

	// clientWG counts everything that may need the poller: the clients, the acceptor, and the goroutines of leaf
	// connections. wg counts the other goroutines. Shutdown waits for both.
	clientWG, wg sync.WaitGroup
	pollers      // reads from sockets, only on Linux
	// acceptDone is closed when the broker accepts no more connections. stopped is closed when all
	// goroutines have ended.
	acceptDone, stopped chan struct{}
	closeListener       sync.Once
	announceShutdown    sync.Once
	lastID              atomic.Uint64 // the last client ID
	// noSubscribers counts the published messages that had no subscriber.
	noSubscribers atomic.Uint64
	// lameDuck is set by LameDuck and stays set.
	lameDuck atomic.Bool

	mu sync.Mutex
	// clients holds all connections by client ID, also the rejected ones that are still open.
	clients map[uint64]*client
	// rejects counts the rejected connections in clients.
	rejects         int
	closed          closedClients
	closedLeafConns leafTotals
	closing         bool // Shutdown was called
	// connCounts counts the connections of logged-in clients, by account and by user.
	connCounts map[connCountKey]int
	// allClosed is made by LameDuck, and closed when the last client has left. It is nil before
	// LameDuck is called.
	allClosed chan struct{}
}

// Start starts a broker. Clients can connect when it returns. If a field of cfg is wrong, it
// returns a [*ConfigError]. If it cannot listen, the error contains the address. After an error,
// the listeners in cfg are closed.
func Start(cfg Config) (*Broker, error) {
	cfg = cfg.WithDefaults()
	listener, monitoring, leafListener, err := openListeners(cfg)
	if err != nil {
		return nil, err
	}
	b := newBroker(cfg)
	b.listener, b.listeners, b.participants = listener, cfg.Listeners, cfg.Participants
	b.leafListener = leafListener
	b.memory = mem.NewBudget(cfg.MemoryBudget, b.memoryUsers)
	b.info = b.newInfo()
	b.monitor = monitor.New(monitor.Server{
		ID: b.info.ServerID, Name: b.info.ServerName, Host: b.info.Host, Version: Version,
		Base: cfg.MonitorPath, JetStream: b.info.JetStream, Domain: b.info.Domain,
	}, snapshots{b})
	b.wg.Go(func() { b.liveness.Run(b.lifetime.Done()) })
	b.wg.Go(b.publishStatistics)
	if monitoring != nil {
		if cfg.MonitorTLS {
			monitoring = tls.NewListener(monitoring, &tls.Config{GetConfigForClient: b.monitorTLS})
		}
		b.monitorServer = b.monitor.HTTPServer(monitoring, b.log)
		b.wg.Go(b.monitorServer.Serve)
	}
	if err := b.joinParticipants(); err != nil {
		return nil, err // joinParticipants has already shut the broker down
	}
	b.updateLeaves(cfg.LeafRemotes)
	// On Linux, the poller accepts the connections to Host and Port. A goroutine accepts them on
	// other systems, and from a Config.Listener.
	if cfg.Listener != nil || !b.startAcceptor() {
		b.wg.Go(func() {
			defer close(b.acceptDone)
			b.accept(listener, b.startClient)
		})
	}
	for _, l := range cfg.Listeners {
		b.wg.Go(func() { b.accept(l, b.startClient) })
	}
	if leafListener != nil {
		b.clientWG.Go(b.acceptLeafNodes)
		b.log.Info("listening for leaf nodes", "address", b.LeafAddr().String())
	}
	b.log.Info("broker listening", "url", b.URL(), "id", b.info.ServerID)
	return b, nil
}

// newBroker creates a broker without its listeners.
func newBroker(cfg Config) *Broker {
	started := time.Now()
	b := &Broker{
		started:    started,
		log:        cfg.Logger,
		onReload:   cfg.OnReload,
		liveness:   stale.NewChecker(cfg.heartbeat()),
		clients:    make(map[uint64]*client),
		connCounts: make(map[connCountKey]int),
		loginSlots: throttle.NewSlots(runtime.GOMAXPROCS(0)/2, throttle.OldestFirst), // one slot for two CPUs
		handshakes: handshakes{slots: throttle.NewSlots(runtime.GOMAXPROCS(0)/2, throttle.NewestFirst)},

		acceptDone: make(chan struct{}),
		stopped:    make(chan struct{}),
	}

	b.lifetime, b.cancelLifetime = context.WithCancel(context.Background())
	b.accounts.table(GlobalAccount)
	b.accounts.log = cfg.Logger
	rand.Read(b.accounts.secret[:]) // never fails
	b.accounts.configure(&cfg)
	b.settings.Store(newSettings(cfg, &b.accounts, &b.handshakes))
	return b
}

// cfg returns the current configuration.
func (b *Broker) cfg() *Config { return &b.settings.Load().Config }

// openListeners validates cfg, and returns the listeners for clients, monitoring and leaf nodes. The last
// two are nil if they are off. After an error, all listeners are closed, also those in cfg.
func openListeners(cfg Config) (listener, monitoring, leafNodes net.Listener, err error) {
	listener = cfg.Listener
	if err = cfg.validate(); err != nil {
		err = &ConfigError{err}
	}
	if err == nil && listener == nil {
		listener, err = listen(cfg.Host, cfg.Port)
	}
	if p := cfg.LeafPort; err == nil && p != nil {
		leafNodes, err = listen(p.Host, p.Port)
	}
	if err == nil {
		monitoring, err = monitorListener(cfg)
	}
	if err == nil {
		return listener, monitoring, leafNodes, nil
	}
	for _, l := range append([]net.Listener{listener, leafNodes}, cfg.Listeners...) {
		if l != nil {
			_ = l.Close()
		}
	}
	return nil, nil, nil, err
}

// listen returns a TCP listener.
func listen(host string, port int) (net.Listener, error) {
	port = max(port, 0) // for RandomPort the system expects 0
	// The broker sends PINGs to clients. TCP keep-alive would only add packets.
	lc := net.ListenConfig{KeepAlive: -1}
	l, err := lc.Listen(context.Background(), "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
	if errors.Is(err, syscall.EADDRINUSE) {
		return nil, fmt.Errorf("broker: listen: %w; is another broker running? choose another port, or %d for any free one", err, RandomPort)
	}
	if err != nil {
		return nil, fmt.Errorf("broker: listen: %w", err)
	}
	return l, nil
}

// URL returns the address that clients connect to, such as nats://127.0.0.1:4222.
func (b *Broker) URL() string {
	scheme := "nats://"
	if b.cfg().TLS != nil {
		scheme = "tls://"
	}
	return scheme + b.Addr().String()
}

// Addr returns the address that the broker listens on.
func (b *Broker) Addr() net.Addr { return b.listener.Addr() }

// ID returns the server ID that clients and monitoring see. Each started broker has a new one.
func (b *Broker) ID() string { return b.info.ServerID }

// snapshot returns all clients, including the rejected ones.
func (b *Broker) snapshot() []*client {
	b.mu.Lock()
	defer b.mu.Unlock()
	list := make([]*client, 0, len(b.clients))
	for _, c := range b.clients {
		list = append(list, c)
	}
	return list
}
