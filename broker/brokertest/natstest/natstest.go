// Package natstest starts a real nats-server for a test, and injects faults into it. The server runs in
// the process of the test. All faults and methods of package brokertest work with it:
//
//	b := natstest.Start(t)
//	b := natstest.Start(t, natstest.Config{JetStream: true})
//	b := natstest.Start(t, natstest.Config{File: "nats.conf"}) // with the accounts and limits of that file
//	brokers := natstest.StartCluster(t, 3)
//
// [Reload] changes the configuration while clients are connected. [Server] returns the
// *server.Server, for everything else that nats-server can do.
//
// A single server also works in a testing/synctest bubble, but a cluster does not. In a bubble,
// LameDuck stops the server at once.
package natstest

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest"
)

// readyTimeout is the timeout for the start of a server.
const readyTimeout = 10 * time.Second

// Config configures the nats-server of a test. All fields are optional: the zero Config means a server
// with its defaults.
type Config struct {
	// Config has the login, TLS and DropPackets. Its field Broker has no effect.
	brokertest.Config

	// JetStream enables JetStream. Its streams survive Crash and Restart.
	JetStream bool

	// File is the name of a nats-server configuration file. You can use the file of your production
	// server. Its accounts, permissions and limits are used. Settings that would affect anything
	// outside of the test are ignored: ports, TLS, routes, gateways, leaf nodes, the JetStream
	// directory and the PID file. If the file has logins, set User and Password, or Token, to one of
	// them: Publish uses it.
	File string

	// Server, if set, is called before each start and can change the options of nats-server, except
	// the port for clients, TLS and the handling of signals. The faults have no effect on a listener that
	// it adds, such as one for WebSocket.
	Server func(*server.Options)
}

// Start starts a nats-server, and stops it at the end of the test. Pass at most one Config.
func Start(t testing.TB, cfg ...Config) *brokertest.Broker {
	t.Helper()
	return start(t, newSettings(t, first(cfg), func(*server.Options) {}), func(backend) {})
}

// first returns the optional argument cfg, or the zero Config.
func first(cfg []Config) (c Config) {
	if len(cfg) > 0 {
		c = cfg[0]
	}
	return c
}

// start starts a server. It calls started with this server, and later with each server that a Restart
// has started.
func start(t testing.TB, s *settings, started func(backend)) *brokertest.Broker {
	t.Helper()
	return brokertest.StartBackend(t, func(addr net.Addr) (brokertest.Backend, error) {
		b, err := serve(addr, s)
		if err != nil {
			return nil, err
		}
		started(b)
		return b, nil
	}, s.Config.Config)
}

// StartCluster starts n nats-servers that form a cluster, and returns when all are connected to each
// other. Pass at most one Config.
//
// Each Broker is one of the servers. Its faults affect only its clients, not its connections to the
// other servers. For the other servers, even a Crash is a normal end of the connection. With JetStream
// the servers also elect leaders; StartCluster does not wait for this.
func StartCluster(t testing.TB, n int, cfg ...Config) []*brokertest.Broker {
	t.Helper()
	brokers := make([]*brokertest.Broker, n)
	cluster := make(members, n)
	for i := range n {
		s := newSettings(t, first(cfg), func(o *server.Options) { cluster.join(i, o) })
		brokers[i] = start(t, s, func(b backend) { cluster[i].Store(b.server.ClusterAddr()) })
	}
	for _, b := range brokers {
		awaitRoutes(t, Server(t, b), n-1)
	}
	return brokers
}

// Server returns the nats-server of b, which must come from [Start] or [StartCluster]. If the server is
// down, Server fails the test. After a Restart, it returns another server. Do not stop the server
// yourself: use the faults of b.
func Server(t testing.TB, b *brokertest.Broker) *server.Server {
	t.Helper()
	return runningBackend(t, b).server
}

// runningBackend returns the running backend of b, or fails the test.
func runningBackend(t testing.TB, b *brokertest.Broker) backend {
	t.Helper()
	n, ok := b.Backend().(backend)
	if !ok {
		t.Fatal("natstest: no nats-server runs behind this broker: restart it first, or start it with natstest.Start")
	}
	return n
}

// Reload changes the configuration of a running nats-server, as "nats-server --signal reload" does. It
// reads Config.File again. If change is not nil, it is called with the options, now and before each
// later start. Clients stay connected if the new configuration allows them. If nats-server cannot
// change an option while it runs, Reload fails the test.
func Reload(t testing.TB, b *brokertest.Broker, change func(*server.Options)) {
	t.Helper()
	n := runningBackend(t, b)
	if change != nil {
		n.settings.addChange(change)
	}
	o, err := n.settings.options(n.addr)
	if err == nil {
		err = n.server.ReloadOptions(o)
	}
	if err != nil {
		t.Fatalf("natstest: reload: %v", err)
	}
}

// members has the cluster address of each server of a cluster. An address is nil until its server was
// started.
type members []atomic.Pointer[net.TCPAddr]

// join sets the options for member i of the cluster: its name, its cluster port, and routes to the
// members that were started before. At the first start the port is any free one. A Restart uses the same
// port again, unless another socket has taken it meanwhile.
func (m members) join(i int, o *server.Options) {
	o.ServerName = fmt.Sprintf("server-%d", i+1)
	o.Cluster = server.ClusterOpts{Name: "brokertest", Host: "127.0.0.1", Port: server.RANDOM_PORT, PoolSize: -1}
	for k := range m {
		other := m[k].Load()
		switch {
		case other == nil:
		case k == i:
			o.Cluster.Port = portIfFree(other)
		default:
			o.Routes = append(o.Routes, &url.URL{Scheme: "nats-route", Host: other.String()})
		}
	}
}

func portIfFree(addr *net.TCPAddr) int {
	l, err := net.ListenTCP("tcp", addr)
	if err != nil {
		return server.RANDOM_PORT
	}
	l.Close()
	return addr.Port
}

// awaitRoutes waits until a server has n routes. There is no event for new routes, so it polls their
// number.
func awaitRoutes(t testing.TB, s *server.Server, n int) {
	t.Helper()
	poll := time.NewTicker(time.Millisecond)
	defer poll.Stop()
	for end := time.Now().Add(readyTimeout); s.NumRoutes() < n; <-poll.C {
		if time.Now().After(end) {
			t.Fatalf("natstest: cluster: %s has %d routes after %v, want %d", s.Name(), s.NumRoutes(), readyTimeout, n)
		}
	}
}

// backend is a running nats-server.
type backend struct {
	server   *server.Server
	addr     net.Addr
	settings *settings
}

// serve starts a nats-server that announces addr as its address. Clients reach it through the proxy at
// this address, which uses InProcessConn.
func serve(addr net.Addr, set *settings) (backend, error) {
	o, err := set.options(addr)
	if err != nil {
		return backend{}, err
	}
	s, err := server.NewServer(o)
	if err != nil {
		return backend{}, err
	}
	s.Start()
	if !s.ReadyForConnections(readyTimeout) {
		s.Shutdown()
		s.WaitForShutdown()
		return backend{}, errors.New("natstest: nats-server is not ready within 10 s; look at Config.Server")
	}
	return backend{s, addr, set}, nil
}

func (b backend) InProcessConn() (net.Conn, error) { return b.server.InProcessConn() }

// LameDuck calls nats-server's own lame duck mode.
func (b backend) LameDuck() {
	b.server.LameDuckShutdown()
	b.Stop() // needed in a bubble, where LameDuckShutdown does not stop the server
}

// Stop stops the server and waits for its end.
func (b backend) Stop() {
	b.server.Shutdown()
	b.server.WaitForShutdown()
}
