package lab

import (
	"cmp"
	"context"
	"crypto/tls"
	"flag"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/url"
	"os"
	"strconv"
	"strings"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	streams "vigil/broker/jetstream"
	"vigil/broker/websocket"
	"vigil/internal/failover/wake"
	"vigil/internal/failover/wake/pairs"
	"vigil/internal/lab/fault"
	"vigil/internal/testkit/pki"
)

// The brokers that the lab knows.
const (
	Vigil      = "vigil"
	NATSServer = "nats-server"
	// NATSCluster is three nats-servers.
	NATSCluster = "nats-cluster"
	// The first two again, but they require a login and TLS.
	VigilSecured      = Vigil + securedSuffix
	NATSServerSecured = NATSServer + securedSuffix
)

// Brokers lists the two brokers that all tools compare, in the order of the results.
func Brokers() []string { return []string{Vigil, NATSServer} }

// StartTimeout limits how long a broker or client may take to start.
const StartTimeout = 10 * time.Second

// ServeCommand is the hidden command of the lab's program that runs one broker. Its arguments are the broker's
// name and the address to listen on.
const ServeCommand = "serve"

// The times of lame duck mode: the broker closes the first client after lameDuckGrace, and the last one after
// lameDuckDuration at the latest.
const (
	lameDuckGrace    = time.Second
	lameDuckDuration = 3 * time.Second
)

// The flags of [ServeCommand], see [ServeOptions].
const (
	TLSFlag      = "tls"
	WSFlag       = "websocket"
	LameDuckFlag = "lame-duck"
	ClusterFlag  = "cluster"
	RoutesFlag   = "routes"

	StoreFlag = "store"
	SyncFlag  = "sync"
	WakeFlag  = "wake-file"
)

// ServeOptions are the options of a broker that [Serve] runs. The zero value has the defaults.
type ServeOptions struct {
	// PingInterval is how long a client is silent before the broker sends it a PING. 0 means the
	// broker's default.
	PingInterval time.Duration
	// Cluster is the address on which a nats-server listens for the routes from the other servers of its cluster, and
	// Routes has the route addresses of all servers. "" means that there is no cluster.
	Cluster string
	Routes  []string
	// Store is the directory for streams. "" means that there are no streams. With Sync, nats-server writes each message
	// to disk (fsync) before it acknowledges it, as Vigil's broker always does.
	Store string
	Sync  bool
	// TLS makes the broker require TLS. Its certificate is from a new CA that no client knows.
	TLS bool
	// WebSocket makes the broker listen for WebSocket clients as well. Serve then writes their URL instead of the usual one.
	WebSocket bool
	// LameDuck makes the broker enter lame duck mode when the process receives a signal to end. The process ends
	// between lameDuckGrace and lameDuckDuration later.
	LameDuck bool
	// WakeFile is the --wake_file of Vigil's broker, or "".
	WakeFile string
}

// Flags returns the flags of [ServeCommand]. Parsing them sets o.
func (o *ServeOptions) Flags() *flag.FlagSet {
	f := flag.NewFlagSet(ServeCommand, flag.ContinueOnError)
	f.BoolVar(&o.TLS, TLSFlag, false, "require TLS")
	f.BoolVar(&o.WebSocket, WSFlag, false, "also listen for WebSocket clients, and print that URL")
	f.BoolVar(&o.LameDuck, LameDuckFlag, false, "enter lame duck mode before the end")
	f.StringVar(&o.Store, StoreFlag, "", "keep streams in this directory")
	f.BoolVar(&o.Sync, SyncFlag, false, "sync each message of a stream")
	f.StringVar(&o.WakeFile, WakeFlag, "", "as vigil broker --wake_file")
	f.StringVar(&o.Cluster, ClusterFlag, "", "address for the routes of a cluster")
	f.Func(RoutesFlag, "routes of the cluster, separated by commas", func(routes string) error {
		o.Routes = strings.Split(routes, ",")
		return nil
	})
	return f
}

// Commands returns the functions of the commands that a [Stage] starts, by name. For each server and client, a Stage starts
// the running program again, with such a command as its first argument. The program must then call the function. This
// applies to test programs, too.
func Commands() map[string]func(args []string) error {
	return map[string]func(args []string) error{
		ServeCommand: func(args []string) error {
			var o ServeOptions
			if err := o.Flags().Parse(args[2:]); err != nil {
				return err
			}
			return Serve(args[0], args[1], o, os.Stdout)
		},
		ContendCommand:    func(args []string) error { return Contend(args, os.Stdout, os.Stderr) },
		VigilProxyCommand: func(args []string) error { return RunVigilProxy(args[0], os.Stdout, os.Stderr) },
	}
}

// Serve runs the named broker on addr until the process receives a signal to end or loses its parent. It
// writes the broker's URL to out once the broker listens. The broker requires a login and TLS if the process has a
// [Security].
func Serve(name, addr string, o ServeOptions, out io.Writer) error {
	fault.ExitWithParent()
	running, cancel := fault.UntilTerminated()
	defer cancel()
	url, stop, err := serveBroker(name, addr, o)
	if err != nil {
		return err
	}
	defer stop()
	if _, err := fmt.Fprintln(out, url); err != nil {
		return fmt.Errorf("lab: serve %s: tell the address: %w", name, err)
	}
	<-running.Done()
	return nil
}

// serveBroker starts the named broker in this process. It returns the broker's URL, and a function that ends the broker.
func serveBroker(name, addr string, o ServeOptions) (url string, stop func(), err error) {
	host, port, err := splitAddr(addr)
	if err != nil {
		return "", nil, fmt.Errorf("lab: serve %s: %w", name, err)
	}
	secure, err := o.serverTLS(host)
	if err != nil {
		return "", nil, fmt.Errorf("lab: serve %s: %w", name, err)
	}
	port = cmp.Or(port, -1) // any free port, for both brokers
	switch name {
	case Vigil:
		return serveVigil(host, port, secure, o)
	case NATSServer:
		return serveNATSServer(host, port, secure, o)
	}
	return "", nil, fmt.Errorf("lab: serve: unknown broker %q: want %s or %s", name, Vigil, NATSServer)
}

// splitAddr returns the host and the port of an address.
func splitAddr(addr string) (host string, port int, err error) {
	host, text, err := net.SplitHostPort(addr)
	if err != nil {
		return "", 0, fmt.Errorf("address: %w", err)
	}
	if port, err = strconv.Atoi(text); err != nil {
		return "", 0, fmt.Errorf("port %q: want a number", text)
	}
	return host, port, nil
}

// serveVigil implements serveBroker for Vigil's broker.
func serveVigil(host string, port int, secure *tls.Config, o ServeOptions) (url string, stop func(), err error) {
	if o.Cluster != "" {
		return "", nil, fmt.Errorf("lab: serve %s: it has no clusters", Vigil)
	}
	cfg := broker.Config{Host: host, Port: port, PingInterval: o.PingInterval,
		LameDuckGrace: lameDuckGrace, LameDuckDuration: lameDuckDuration}
	if secure != nil {
		cfg.TLS = &broker.TLS{Config: secure}
	}
	if SecurityFromEnv() != "" {
		cfg.Users = []broker.User{{Name: loginUser, Proof: broker.Password(loginPassword)}}
	}
	if o.Store != "" {
		streams.RaiseMaxProcs()
		cfg.Participants = []broker.Participant{streams.New(streams.Config{Dir: o.Store})}
	}
	if o.WebSocket {
		l, err := websocket.Listen(websocket.Config{Host: host})
		if err != nil {
			return "", nil, err
		}
		cfg.Listeners, url = []net.Listener{l}, "ws://"+l.Addr().String()
	}
	b, err := startVigil(cfg, o.WakeFile)
	if err != nil {
		return "", nil, err
	}
	if o.LameDuck {
		return b.URL(), func() { _ = b.LameDuck(context.Background()) }, nil
	}
	return cmp.Or(url, b.URL()), func() { _ = b.Shutdown(context.Background()) }, nil
}

// startVigil starts a broker. With a wake file, every end of the process counts as a crash.
func startVigil(cfg broker.Config, wakeFile string) (*broker.Broker, error) {
	if wakeFile == "" {
		return broker.Start(cfg)
	}
	waker, err := wake.Prepare(wakeFile, cfg.Port, slog.Default())
	if err != nil {
		return nil, err
	}
	b, err := broker.Start(cfg)
	if err != nil {
		waker.Close()
		return nil, err
	}
	waker.Start(pairs.Of(b))
	return b, nil
}

// serverTLS returns the TLS configuration of the broker, or nil if the broker does not require TLS.
func (o ServeOptions) serverTLS(host string) (*tls.Config, error) {
	if security := SecurityFromEnv(); security != "" {
		return security.serverTLS()
	}
	if !o.TLS {
		return nil, nil
	}
	ca, err := pki.NewCA()
	if err != nil {
		return nil, err
	}
	return ca.Server(host)
}

// serveNATSServer implements serveBroker for nats-server.
func serveNATSServer(host string, port int, secure *tls.Config, o ServeOptions) (url string, stop func(), err error) {
	options := &server.Options{Host: host, Port: port, PingInterval: o.PingInterval, NoSigs: true, NoLog: true,
		TLS: secure != nil, TLSConfig: secure, LameDuckGracePeriod: lameDuckGrace, LameDuckDuration: lameDuckDuration}
	if o.Cluster != "" {
		if err := setCluster(options, o); err != nil {
			return "", nil, fmt.Errorf("lab: serve %s: %w", NATSServer, err)
		}
	}
	if SecurityFromEnv() != "" {
		options.Username, options.Password = loginUser, loginPassword
	}
	if o.Store != "" {
		options.JetStream, options.StoreDir, options.SyncAlways = true, o.Store, o.Sync
	}
	if o.WebSocket {
		options.Websocket = server.WebsocketOpts{Host: host, Port: -1, NoTLS: true}
	}
	s, err := server.NewServer(options)
	if err != nil {
		return "", nil, fmt.Errorf("lab: serve %s: %w", NATSServer, err)
	}
	// Start returns when Shutdown is called.
	go s.Start()
	if !s.ReadyForConnections(StartTimeout) {
		s.Shutdown()
		return "", nil, fmt.Errorf("lab: serve %s on %s:%d: not ready within %v; is the port in use?", NATSServer, host, port, StartTimeout)
	}
	if o.LameDuck {
		return s.ClientURL(), s.LameDuckShutdown, nil
	}
	if o.WebSocket {
		// Start has put the port into options. nats-server 2.10, with which the tests also run, has no WebsocketURL.
		return "ws://" + net.JoinHostPort(host, strconv.Itoa(options.Websocket.Port)), s.Shutdown, nil
	}
	return s.ClientURL(), s.Shutdown, nil
}

// AddStream adds a stream that stores the feed's messages. The broker must have been started with [ServeOptions.Store].
func AddStream(url string) error {
	return addStream(context.Background(), "", strings.TrimPrefix(url, "nats://"), 1)
}

// addStream adds a stream for the feed's messages, with the given number of copies in a cluster. It tries for up to
// 20 s, because a new cluster needs some seconds until it has a leader.
func addStream(ctx context.Context, security Security, addr string, replicas int) error {
	options, err := security.NATSOptions()
	if err != nil {
		return err
	}
	nc, err := nats.Connect(security.URL(addr), append(options, nats.Timeout(StartTimeout))...)
	if err != nil {
		return fmt.Errorf("lab: add stream on %s: %w", addr, err)
	}
	defer nc.Close()
	js, err := jetstream.New(nc)
	if err != nil {
		return fmt.Errorf("lab: add stream on %s: %w", addr, err)
	}
	ctx, cancel := context.WithTimeout(ctx, 2*StartTimeout)
	defer cancel()
	for {
		attempt, cancel := context.WithTimeout(ctx, time.Second)
		_, err := js.CreateStream(attempt, jetstream.StreamConfig{
			Name: streamName, Subjects: []string{Subject}, Replicas: replicas, MaxBytes: streamBytes, Discard: jetstream.DiscardOld,
		})
		cancel()
		if err == nil {
			return nil
		}
		if fault.Wait(ctx, 50*time.Millisecond) != nil {
			return fmt.Errorf("lab: add stream on %s: %w", addr, err)
		}
	}
}

// streamBytes is the maximum size of the stream.
const streamBytes = 64 << 20

// setCluster sets the options of a nats-server that is part of a cluster.
func setCluster(options *server.Options, o ServeOptions) error {
	host, port, err := splitAddr(o.Cluster)
	if err != nil {
		return fmt.Errorf("cluster %w", err)
	}
	options.ServerName = o.Cluster // with streams, a server must have the same name after a restart
	options.Cluster = server.ClusterOpts{Name: "vigil", Host: host, Port: port}
	for _, r := range o.Routes {
		options.Routes = append(options.Routes, &url.URL{Scheme: "nats-route", Host: r})
	}
	return nil
}
