// Package cluster runs nats-server processes for a test, by default each on a host of package fault. If a test needs no
// fault of a host or a process, natsserver.StartCluster is cheaper.
package cluster

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/cable"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/pki"
)

const (
	// Size is the number of servers.
	Size = 3
	// ClientPort is the port for clients of a server on a host.
	ClientPort = 4222
	// RoutePort is the port for routes of a server on a host.
	RoutePort = 6222

	// pooledRoutes is nats-server's default for each peer: a pool of three, and one for the system account.
	pooledRoutes = 4
)

// Play runs a server, and exits, if this process was started as one. Call it first in TestMain, or use Main.
func Play() { testenv.Play(map[string]func([]string) error{serveCommand: serve}) }

// Main is the TestMain of a package that starts clusters. parallel is the default of the flag -parallel.
func Main(m *testing.M, parallel int) {
	Play()
	testenv.SideBySide(parallel)
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m, testenv.ObjectStoreLeak...) }))
}

// Config describes the servers.
type Config struct {
	// OnLoopback runs the servers at 127.0.0.1. They need no namespaces then, but their network cannot fail.
	OnLoopback bool
	// CA makes the servers require TLS from clients, and issues their certificates.
	CA *pki.Authority
	// NoLocal leaves out Server.Local, which has no login.
	NoLocal bool
	// Settings returns additions to the configuration file of server i. Give a server a name only if it needs one: after a
	// power loss, the others refuse the same name until its old routes have ended.
	Settings func(i int, s *Server) string

	// RouteSettings is added to the block "cluster" of each configuration.
	RouteSettings string
	// RouteDelay delays the data between the servers in each direction. It needs OnLoopback.
	RouteDelay time.Duration
	// NoPool gives each pair of servers a single route.
	NoPool bool
	// Unlisted is the number of servers, from the first one on, that no list of routes names. JetStream expects as many
	// members as that list has, so it must leave out the servers without JetStream.
	Unlisted int
}

// Cluster has the servers. Call its methods, and theirs, from the goroutine of the test.
type Cluster [Size]*Server

// Server is a nats-server and its host.
type Server struct {
	Site    *fault.Site    // nil on loopback
	Host    *fault.Host    // of Site
	Process *fault.Process // replaced by Start
	// Local is a client on the server's own host: faults of the network do not separate the two. It reconnects after a
	// restart, and buffers nothing meanwhile. It needs no TLS.
	Local *nats.Conn

	t            testing.TB
	cfg          Config
	dir          string
	ip           string
	clientPort   int
	routePort    int
	delayedRoute string // the address that the other servers dial with a RouteDelay, or ""
}

// Start starts a cluster, which ends with the test.
func Start(t testing.TB, cfg Config) (c Cluster) {
	t.Helper()
	for i := range c {
		c[i] = newServer(t, cfg)
	}
	for i, s := range c {
		s.writeConfig(s.settings(i) + s.clusterBlock(c[cfg.Unlisted:]))
	}
	c.Start()
	return c
}

// StartSingle starts a server that is in no cluster.
func StartSingle(t testing.TB, cfg Config) *Server {
	t.Helper()
	s := newServer(t, cfg)
	s.writeConfig(s.settings(0))
	s.Start()
	return s
}

// StartFromText starts a server with a complete configuration, in which it must listen at 127.0.0.1.
func StartFromText(t testing.TB, config string) *Server {
	t.Helper()
	s := newServer(t, Config{OnLoopback: true, NoLocal: true})
	s.writeConfig(config)
	s.Start()
	_, addr, _ := strings.Cut(s.Process.URL(), "://")
	s.clientPort = int(netip.MustParseAddrPort(addr).Port())
	return s
}

func newServer(t testing.TB, cfg Config) *Server {
	dir, err := os.MkdirTemp("", "cluster") // t.TempDir can be too long for the path of a socket
	testenv.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	s := &Server{t: t, cfg: cfg, dir: dir}
	if cfg.OnLoopback {
		s.ip = "127.0.0.1"
		s.clientPort = testenv.Port(t)
		s.routePort = testenv.Port(t)
		if cfg.RouteDelay > 0 {
			delayed := cable.To(t, s.addrAt(s.routePort))
			delayed.Delay.Store(int64(cfg.RouteDelay))
			s.delayedRoute = delayed.Addr().String()
		}
		return s
	}
	s.Site, err = fault.NewSite(fault.PacketsDropped)
	testenv.NeedHosts(t, err)
	t.Cleanup(func() { testenv.Must(t, s.Site.Close()) })
	s.Host, err = s.Site.Host()
	testenv.Must(t, err)
	s.ip = s.Host.Addr().String()
	s.clientPort = ClientPort
	s.routePort = RoutePort
	return s
}

// settings returns the configuration of server i, without the block "cluster".
func (s *Server) settings(i int) string {
	text := fmt.Sprintf("listen: %q\n", s.Addr())
	if ca := s.cfg.CA; ca != nil {
		certFile, keyFile := ca.Write(ca.Issue(s.ip))
		text += fmt.Sprintf("tls { cert_file: %q, key_file: %q }\n", certFile, keyFile)
	}
	if s.cfg.Settings != nil {
		text += s.cfg.Settings(i, s)
	}
	return text
}

func (s *Server) clusterBlock(listed []*Server) string {
	var routes []string
	for _, peer := range listed {
		routes = append(routes, strconv.Quote("nats://"+cmp.Or(peer.delayedRoute, peer.addrAt(peer.routePort))))
	}
	settings := s.cfg.RouteSettings
	if s.delayedRoute != "" {
		settings += "\nadvertise: " + strconv.Quote(s.delayedRoute)
	}
	if s.cfg.NoPool {
		settings += "\npool_size: -1"
	}
	return fmt.Sprintf(`
		cluster {
			name: test
			listen: %q
			routes: [%s]
			%s
		}`, s.addrAt(s.routePort), strings.Join(routes, ","), settings)
}

func (s *Server) writeConfig(text string) {
	testenv.Must(s.t, os.WriteFile(s.dir+configFile, []byte(text), 0o600))
}

// Start starts all processes, and waits for the routes. The previous processes must have ended.
func (c Cluster) Start() {
	// Unlisted servers come last: a route to a server that has not started waits 1 s for its next attempt.
	for _, s := range slices.Backward(c[:]) {
		s.Start()
	}
	c.AwaitRoutes()
}

// AwaitRoutes waits until all routes exist, and messages pass between the Local clients, if there are any.
func (c Cluster) AwaitRoutes() {
	for i, s := range c {
		next := c[(i+1)%Size]
		routes := Size - 1
		if !s.cfg.NoPool {
			routes *= pooledRoutes
		}
		testenv.Eventually(s.t, "the routes of "+s.URL(), func() bool {
			if s.Local != nil {
				if _, err := s.Local.Request(next.echoSubject(), nil, time.Second); err != nil {
					return false
				}
			}
			return len(s.State().Routes) >= routes // routes to a dead process may remain
		})
	}
}

// AwaitAnnounced waits until each server announces all servers to a new client with these options.
func (c Cluster) AwaitAnnounced(options ...nats.Option) {
	for _, s := range c {
		testenv.Eventually(s.t, "the servers that "+s.URL()+" announces", func() bool {
			nc, err := natsclient.Connect(s.URL(), options...)
			if err != nil {
				return false
			}
			defer nc.Close()
			return len(nc.Servers()) == Size
		})
	}
}

// Start starts the server's process. The previous one must have ended.
func (s *Server) Start() {
	ctx, cancel := context.WithTimeout(s.t.Context(), testenv.Patience)
	defer cancel()
	command := fault.Command{Args: []string{serveCommand, s.dir}}
	var err error
	if s.Site != nil {
		s.Process, err = s.Site.Start(ctx, command)
		testenv.Must(s.t, err)
	} else {
		s.Process, err = fault.StartProcess(ctx, command)
		testenv.Must(s.t, err)
		s.t.Cleanup(s.Process.Kill)
	}
	if s.Local == nil && !s.cfg.NoLocal {
		s.connectLocal()
	}
}

// Addr returns the host and the port for clients.
func (s *Server) Addr() string { return s.addrAt(s.clientPort) }

// NewAddr returns the host and a free port, for another listener of the server.
func (s *Server) NewAddr() string { return s.addrAt(testenv.Port(s.t)) }

func (s *Server) addrAt(port int) string { return fmt.Sprintf("%s:%d", s.ip, port) }

// StoreDir returns a directory for streams. It is removed after the server has ended.
func (s *Server) StoreDir() string { return s.dir + "/store" }

// URL returns the URL for clients.
func (s *Server) URL() string { return "nats://" + s.Addr() }

// State returns the connections of the server, which must be running.
func (s *Server) State() (state State) {
	c, err := net.Dial("unix", s.dir+stateSocket)
	testenv.Must(s.t, err)
	defer c.Close()
	testenv.Must(s.t, json.NewDecoder(c).Decode(&state))
	return state
}

func (s *Server) echoSubject() string { return "echo." + s.Addr() }

func (s *Server) connectLocal() {
	var err error
	s.Local, err = natsclient.Connect(s.URL(), nats.SetCustomDialer(unixDialer(s.dir+localSocket)), nats.MaxReconnects(-1),
		nats.ReconnectWait(50*time.Millisecond), nats.ReconnectBufSize(-1), nats.ErrorHandler(IgnoreError))
	testenv.Must(s.t, err)
	s.t.Cleanup(s.Local.Close)
	_, err = s.Local.Subscribe(s.echoSubject(), func(m *nats.Msg) { _ = m.Respond(nil) })
	testenv.Must(s.t, err)
}

// IgnoreError is a nats.ErrHandler. Without one, nats.go prints the errors that a fault causes.
func IgnoreError(*nats.Conn, *nats.Subscription, error) {}

// unixDialer connects to the Unix socket with this path, whatever the address is.
type unixDialer string

func (path unixDialer) Dial(_, _ string) (net.Conn, error) {
	c, err := net.DialUnix("unix", nil, &net.UnixAddr{Name: string(path)})
	if err != nil {
		return nil, err
	}
	_ = c.SetWriteBuffer(4 << 20) // with the default, a paused server blocks its publisher within seconds
	return c, nil
}
