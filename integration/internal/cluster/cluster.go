// Package cluster runs nats-server processes for a test, each on a host of package fault.
package cluster

import (
	"encoding/json"
	"fmt"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/pki"
)

const (
	// Size is the number of servers.
	Size = 3
	// ClientPort is the port of each server for clients.
	ClientPort = 4222
	// RoutePort is the port of each server for the other servers.
	RoutePort = 6222

	// routesPerPeer is nats-server's default: a pool of three, and one for the system account.
	routesPerPeer = 4
)

// Main is the TestMain of a package that starts clusters. parallel is the default of the flag -parallel.
func Main(m *testing.M, parallel int) {
	testenv.Play(map[string]func([]string) error{serveCommand: serve})
	testenv.SideBySide(parallel)
	os.Exit(fault.RunIsolated(func() int { return testenv.Run(m) }))
}

// Cluster has the servers. Call its methods, and theirs, from the goroutine of the test.
type Cluster [Size]*Server

// Server is a nats-server and its host.
type Server struct {
	Host    *fault.Host
	Process *fault.Process // replaced by Start
	// Local is a client on the server's own host: faults of the network do not separate the two. It reconnects after a
	// restart, and buffers nothing meanwhile. It needs no TLS.
	Local *nats.Conn

	t   *testing.T
	dir string
}

// Start starts a cluster, which ends with the test. settings is added to the block "cluster" of each configuration.
func Start(t *testing.T, settings string) Cluster {
	t.Helper()
	return StartWithTLS(t, settings, nil)
}

// StartWithTLS is like Start, but the servers require TLS from clients, with certificates from ca. A nil ca means no TLS.
func StartWithTLS(t *testing.T, settings string, ca *pki.Authority) (c Cluster) {
	t.Helper()
	var routes []string
	for i := range c {
		c[i] = newServer(t)
		routes = append(routes, fmt.Sprintf(`"nats://%s:%d"`, c[i].Host.Addr(), RoutePort))
	}
	// The servers have no names. After a power loss, the others would refuse the same name until its old routes have ended.
	for _, s := range c {
		s.startFirst(ca, fmt.Sprintf(`
			cluster {
				name: test
				listen: "%s:%d"
				routes: [%s]
				%s
			}`, s.Host.Addr(), RoutePort, strings.Join(routes, ","), settings))
	}
	c.AwaitRoutes()
	return c
}

// StartSingle starts a server that is in no cluster. ca is as for StartWithTLS.
func StartSingle(t *testing.T, ca *pki.Authority) *Server {
	t.Helper()
	s := newServer(t)
	s.startFirst(ca, "")
	return s
}

// startFirst writes the configuration, starts the server, and connects Local.
func (s *Server) startFirst(ca *pki.Authority, clusterBlock string) {
	config := fmt.Sprintf("listen: %q\n%s\n", s.Addr(), clusterBlock)
	if ca != nil {
		certFile, keyFile := ca.Write(ca.Issue(s.Host.Addr().String()))
		config += fmt.Sprintf("tls { cert_file: %q, key_file: %q }\n", certFile, keyFile)
	}
	testenv.Must(s.t, os.WriteFile(s.dir+configFile, []byte(config), 0o600))
	s.Start()
	s.connectLocal()
}

func newServer(t *testing.T) *Server {
	site, err := fault.NewSite(fault.PacketsDropped)
	testenv.NeedHosts(t, err)
	t.Cleanup(func() { site.Close() })
	host, err := site.Host()
	testenv.Must(t, err)
	dir, err := os.MkdirTemp("", "cluster") // t.TempDir can be too long for the path of a socket
	testenv.Must(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	return &Server{Host: host, t: t, dir: dir}
}

// AwaitRoutes waits until all routes exist, and messages pass between all servers.
func (c Cluster) AwaitRoutes() {
	for i, s := range c {
		next := c[(i+1)%Size]
		testenv.Eventually(s.t, "the routes of "+s.URL(), func() bool {
			_, err := s.Local.Request(next.echoSubject(), nil, time.Second)
			return err == nil && len(s.State().Routes) >= (Size-1)*routesPerPeer // routes to a dead process may remain
		})
	}
}

// Start starts the server's process. The previous one must have ended.
func (s *Server) Start() {
	var err error
	s.Process, err = fault.StartProcess(s.t.Context(), fault.Command{Args: []string{serveCommand, s.dir}, Host: s.Host})
	testenv.Must(s.t, err)
}

// Addr returns the host and the port for clients.
func (s *Server) Addr() string { return fmt.Sprintf("%s:%d", s.Host.Addr(), ClientPort) }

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

func (s *Server) echoSubject() string { return "echo." + s.Host.Addr().String() }

func (s *Server) connectLocal() {
	var err error
	s.Local, err = natsserver.Connect(s.URL(), nats.SetCustomDialer(unixDialer(s.dir+localSocket)), nats.MaxReconnects(-1),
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
