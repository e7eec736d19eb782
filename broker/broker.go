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

	"vigil/broker/internal/monitor"
	"vigil/broker/internal/service"
	"vigil/internal/wire"
)

// Version is the version that the broker reports to clients in INFO. Clients derive from it which
// features the server has. So it is the version of the nats-server with the same core protocol.
const Version = "2.15.2"

// Broker is a running broker. Its methods may be called concurrently.
type Broker struct {
	// Fixed after Start.
	info          wire.InfoLine // INFO fields that are the same for all clients
	listener      net.Listener
	listeners     []net.Listener // Config.Listeners
	leafListener  net.Listener   // nil without Config.LeafPort
	started       time.Time
	log           *slog.Logger
	routes        *routingTable // of the global account
	liveness      *liveness
	memory        *memoryLimiter
	monitor       *monitor.Monitor
	monitorServer *monitor.HTTPServer // the monitor's HTTP server; nil without monitoring
	// loginSlots limits slow password checks, and tlsSlots limits TLS handshakes.
	loginSlots, tlsSlots *authLimiter
	handshakes           rate          // counts TLS handshakes for TLS.MaxRate
	refusedLogins        rate          // counts log records about refused logins
	failedHandshakes     rate          // counts warnings about TLS handshakes
	deniedSubjects       rate          // counts log records about subjects that a client may not use
	participants         []Participant // Config.Participants
	onReload             func() error  // Config.OnReload
	joined               []Participant // the participants whose Join has succeeded
	events               accountEvents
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
	// noSubscribers counts the published messages that had no subscriber. suspected counts how
	// often a client became suspect (the answer to a PING was overdue). recovered counts how often
	// data then arrived from such a client.
	noSubscribers, suspected, recovered atomic.Uint64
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
	b.memory = newMemoryLimiter(cfg.MemoryBudget, b.snapshot)
	b.info = b.newInfo()
	b.monitor = monitor.New(monitor.Server{
		ID: b.info.ServerID, Name: b.info.ServerName, Host: b.info.Host, Version: Version,
		Base: cfg.MonitorPath, JetStream: b.info.JetStream, Domain: b.info.Domain,
	}, snapshots{b})
	b.wg.Go(b.liveness.sweep)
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
		liveness:   newLiveness(cfg, started),
		clients:    make(map[uint64]*client),
		connCounts: make(map[connCountKey]int),
		loginSlots: newAuthLimiter(runtime.GOMAXPROCS(0) / 2), // one slot for two CPUs
		tlsSlots:   newAuthLimiter(runtime.GOMAXPROCS(0) / 2),

		acceptDone: make(chan struct{}),
		stopped:    make(chan struct{}),
	}
	// A client that has waited long for a slot could not finish its handshake within TLS.Timeout.
	b.tlsSlots.newestFirst = true

	b.lifetime, b.cancelLifetime = context.WithCancel(context.Background())
	b.routes = b.accounts.table(GlobalAccount)
	b.accounts.log = cfg.Logger
	rand.Read(b.accounts.secret[:]) // never fails
	b.accounts.configure(&cfg)
	b.settings.Store(newSettings(cfg, &b.accounts))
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

// newInfo returns the INFO fields that are the same for all clients.
func (b *Broker) newInfo() wire.InfoLine {
	id := newServerID()
	info := wire.InfoLine{
		ServerID:       id,
		ServerName:     orDefault(b.cfg().Name, id),
		Version:        Version,
		Proto:          1,
		APILevel:       service.APILevel,
		Go:             runtime.Version(),
		Host:           b.cfg().Host,
		Port:           b.cfg().Port,
		ReportsSilence: true, // see "Silence reports" in package wire
	}
	if r := b.streams(); r != nil {
		info.JetStream, info.Domain = true, r.StreamDomain()
	}
	if host, port, err := net.SplitHostPort(b.listener.Addr().String()); err == nil {
		info.Host = host
		info.Port, _ = strconv.Atoi(port)
	}
	return info
}

// infoFor returns the INFO for a client.
func (b *Broker) infoFor(c *client) *wire.InfoLine {
	info := b.info // a copy
	s := b.settings.Load()
	info.Headers = !s.NoHeaders
	info.MaxPayload, info.ConnectURLs = int64(s.MaxPayload), s.ConnectURLs
	if host, text, err := net.SplitHostPort(s.Advertise); err == nil {
		info.Host = host
		if port, _ := strconv.Atoi(text); port != 0 {
			info.Port = port
		}
	}
	if len(s.LeafRemotes) > 0 { // as in nats-server; clients then expect that a stream may be on another server
		info.Cluster = info.ServerName
	}
	s.addLoginInfo(&info, c)
	if c.connType == TypeWebSocket {
		info.ConnectURLs = nil // these addresses do not accept WebSocket
	}
	info.ClientID = c.id
	info.ClientIP, _ = c.address()
	if b.lameDuck.Load() {
		info.LameDuck = true
		info.ConnectURLs = b.otherConnectURLs()
	}
	return &info
}

// infoAfterPong returns the second INFO for a client. The broker sends it after its first PONG to
// that client. This INFO also describes the client's account.
func (b *Broker) infoAfterPong(c *client) *wire.InfoLine {
	info := b.infoFor(c)
	info.ConnectInfo = true
	id := c.identity.Load()
	info.RemoteAccount, info.MaxPayload = id.routes.account, int64(id.maxPayload)
	info.IsSystemAccount = id.routes.account == b.cfg().SystemAccount
	return info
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

// If accept fails, the process may have no free file descriptors, and the next attempt would fail
// at once, too. So the broker waits before it tries again: for acceptRetryFirst, and twice as long
// after each further failure, up to acceptRetryLast.
const (
	acceptRetryFirst = 5 * time.Millisecond
	acceptRetryLast  = time.Second
)

// accept accepts connections on a listener that the poller does not watch, and passes them to start.
// It returns when the listener is closed. Shutdown waits for it.
func (b *Broker) accept(l net.Listener, start func(net.Conn)) {
	retry := acceptRetryFirst
	for {
		conn, err := l.Accept()
		if err == nil {
			retry = acceptRetryFirst
			start(conn)
			continue
		}
		if errors.Is(err, net.ErrClosed) || b.lameDuck.Load() || b.isClosing() {
			return
		}
		b.log.Warn("accept failed", "error", err, "retry", retry)
		select {
		case <-time.After(retry):
		case <-b.liveness.done:
			return
		}
		retry = min(2*retry, acceptRetryLast)
	}
}

func (b *Broker) startClient(conn net.Conn) {
	b.startOrReject(newClient(b, b.lastID.Add(1), conn, TypeStandard))
}

// startOrReject starts a new client. If the broker already has MaxConnections clients, the new one
// gets an -ERR, and its connection is closed. If admit returns false, the connection is closed
// without an -ERR.
func (b *Broker) startOrReject(c *client) {
	if !b.admit(c) {
		_ = c.conn.close()
		return
	}
	c.start()
}

// admit adds c to the clients of the broker. If MaxConnections is reached, it marks c as rejected.
// It returns false if there are already maxRejects rejected clients, or if the broker is stopping.
func (b *Broker) admit(c *client) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.closing || b.lameDuck.Load() {
		return false
	}
	if len(b.clients)-b.rejects >= b.cfg().MaxConnections {
		if b.rejects >= maxRejects {
			return false
		}
		c.rejected = true
		b.rejects++
	}
	b.clients[c.id] = c
	b.clientWG.Add(1) // under the lock: Shutdown sets closing before it waits
	return true
}

// remove removes a client whose connection has ended, and adds the connection to the history of
// closed connections.
func (b *Broker) remove(c *client) {
	record := c.record()
	describe := func() *monitor.Conn { return record }
	if c.connectEventSent {
		b.publishClientEvent("$SYS.ACCOUNT."+record.Auth.Account+".DISCONNECT", describe)
	} else if c.reason == unauthorized {
		b.publishClientEvent("$SYS.SERVER."+b.info.ServerID+".CLIENT.AUTH.ERR", describe)
	}
	b.mu.Lock()
	delete(b.clients, c.id)
	b.uncountConnLocked(c)
	if c.rejected {
		b.rejects--
	}
	b.closed.add(record, c.traffic())
	b.signalAllClosedLocked()
	b.mu.Unlock()
	b.clientWG.Done()
}

// maxRejects is how many rejected clients may be connected at a time. Each of them keeps a file
// descriptor until it has read its -ERR. Above the limit, the broker closes new connections without
// an -ERR.
const maxRejects = 256

// start starts to serve the client. If this needs a goroutine, the goroutine ends with the
// connection, and Shutdown waits for it.
func (c *client) start() {
	plain, isPlain := c.conn.(*plainTransport)
	switch {
	case c.rejected:
		c.broker.wg.Go(c.sendRejection)
	case isPlain: // the poller cannot read from this connection
		secured, _ := plain.Conn.(*securableConn)
		// For a client that may use TLS, openTLS sends INFO, perhaps only after the handshake.
		if secured == nil {
			c.begin()
		}
		c.broker.wg.Go(func() {
			if secured != nil && !c.openTLS(secured) {
				c.cleanUp(nil)
				return
			}
			c.readLoop(plain)
		})
	case !c.startPolledTLS(): // the client cannot use TLS
		c.begin()
	}
	c.startPolling() // does nothing for a plainTransport
}

// sendRejection sends an -ERR to a rejected client, and closes its connection.
func (c *client) sendRejection() {
	c.setReason(tooManyClients)
	b := wire.AppendInfo(getBuffer(minBuffer), c.broker.infoFor(c))
	c.sendNow(wire.AppendErr(b, textMaxConnections))
	c.flushAndClose(true)
	c.broker.remove(c)
}

// isClosing reports whether Shutdown was called.
func (b *Broker) isClosing() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.closing
}

// Shutdown closes all connections and waits until the broker has stopped. If ctx is done before
// that, Shutdown returns its error, and the broker continues to stop. Shutdown may be called more
// than once.
func (b *Broker) Shutdown(ctx context.Context) error {
	b.announceShutdown.Do(func() { b.publishShutdown(ctx) })
	b.mu.Lock()
	first := !b.closing
	b.closing = true
	b.mu.Unlock()
	if first {
		b.stopListening()
		b.stopParticipants(ctx)
		b.cancelLifetime()
		b.accounts.requests.stop()
		b.liveness.stop()
		if b.monitorServer != nil {
			b.monitorServer.Stop()
		}
		closeLate := b.closeClients()
		b.log.Info("broker stopped")
		// This goroutine ends when all clients and the other goroutines have ended. They will
		// end, because their connections are closed.
		go func() {
			b.clientWG.Wait()
			closeLate.Stop()
			b.stopPolling()
			b.wg.Wait()
			b.closePoller()
			close(b.stopped)
		}()
	}
	select {
	case <-b.stopped:
		return nil
	case <-ctx.Done():
		return fmt.Errorf("broker: shutdown: %w", ctx.Err())
	}
}

// lastEventTime is how long Shutdown lets a client of the system account read the last events.
const lastEventTime = 500 * time.Millisecond

// closeClients closes all connections. Those of the system account first get their queued output,
// which has the SHUTDOWN event. The returned timer closes them if that takes too long.
func (b *Broker) closeClients() *time.Timer {
	for _, c := range b.snapshot() {
		if !c.rejected && c.identity.Load().routes.account == b.cfg().SystemAccount {
			c.closeAfterOutput(serverShutdown)
		} else {
			c.close(serverShutdown)
		}
	}
	return time.AfterFunc(lastEventTime, func() {
		for _, c := range b.snapshot() {
			c.close(serverShutdown)
		}
	})
}

// stopListening closes the listeners for clients and leaf nodes. Calls after the first one do nothing.
func (b *Broker) stopListening() {
	b.closeListener.Do(func() {
		_ = b.listener.Close()
		for _, l := range b.listeners {
			_ = l.Close()
		}
		if b.leafListener != nil {
			_ = b.leafListener.Close()
		}
		b.stopAcceptor()
	})
}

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
