// Package natsserver starts nats-server for tests that compare Vigil with it.
package natsserver

import (
	"cmp"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
)

// startTimeout is the timeout for a server to start.
const startTimeout = 30 * time.Second

// Start starts a nats-server with the options o, and stops it at the end of the test. An empty o.Host means
// 127.0.0.1, and o.Port 0 means any free port. The server writes no log.
func Start(t testing.TB, o server.Options) *server.Server {
	t.Helper()
	o.Host = cmp.Or(o.Host, "127.0.0.1")
	if o.Port == 0 {
		o.Port = testenv.Port(t)
	}
	s, err := Run(&o)
	testenv.Must(t, err)
	t.Cleanup(func() { Stop(s) })
	return s
}

// StartCluster calls Start with each of the options, and waits until each pair of servers has its one route. It sets the
// routes and their listeners in options, so that Start can start a server again.
// By default, the cluster has the name "c", and its servers are n1, n2 and so on.
// For servers behind proxies that make faults, use natstest.StartCluster.
func StartCluster(t testing.TB, options ...server.Options) (servers []*server.Server) {
	t.Helper()
	var routes []*url.URL
	for i := range options {
		o := &options[i]
		o.ServerName = cmp.Or(o.ServerName, fmt.Sprint("n", i+1))
		o.Cluster.Name = cmp.Or(o.Cluster.Name, "c")
		o.Cluster.Host = "127.0.0.1"
		o.Cluster.Port = testenv.Port(t)
		o.Cluster.PoolSize = -1
		routes = append(routes, &url.URL{Scheme: "nats-route", Host: fmt.Sprint("127.0.0.1:", o.Cluster.Port)})
	}
	for i := range options {
		o := &options[i]
		o.Routes = slices.Clone(routes[:i]) // two servers that dial each other must close one of the routes
		if o.JetStream {                    // it takes the size of the cluster from the routes
			o.Routes = slices.Concat(routes[:i], routes[i+1:])
		}
		servers = append(servers, Start(t, *o))
	}
	for _, s := range servers {
		testenv.Eventually(t, "the routes of "+s.Name(), func() bool { return s.NumRoutes() == len(servers)-1 })
	}
	return servers
}

// StartStreamCluster starts three servers with JetStream, and waits for their leader. With its options, Start can start a
// server again, at the same port and with the same files.
func StartStreamCluster(t testing.TB) (servers []*server.Server, options []server.Options) {
	t.Helper()
	for range 3 {
		options = append(options, server.Options{Port: testenv.Port(t), JetStream: true, StoreDir: t.TempDir()})
	}
	servers = StartCluster(t, options...)
	AwaitLeader(t, servers)
	return servers, options
}

// AwaitLeader waits until JetStream has a leader that knows all servers. Only then can a stream get a replica on each.
func AwaitLeader(t testing.TB, servers []*server.Server) {
	t.Helper()
	testenv.Eventually(t, "a leader with all peers", func() bool {
		return slices.ContainsFunc(servers, func(s *server.Server) bool { return len(s.JetStreamClusterPeers()) == len(servers) })
	})
}

// Run starts a nats-server without a log, and waits until it accepts clients. It is for processes that a test starts.
func Run(o *server.Options) (*server.Server, error) {
	// On a busy machine, a login can take longer than nats-server's 2 s.
	o.AuthTimeout, o.TLSTimeout = cmp.Or(o.AuthTimeout, startTimeout.Seconds()), cmp.Or(o.TLSTimeout, startTimeout.Seconds())
	o.Websocket.HandshakeTimeout = cmp.Or(o.Websocket.HandshakeTimeout, startTimeout)
	o.NoSigs, o.NoLog = true, true
	s, err := server.NewServer(o)
	if err != nil {
		return nil, err
	}
	s.Start()
	if !s.ReadyForConnections(testenv.Patience) {
		Stop(s)
		return nil, errors.New("nats-server does not start")
	}
	return s, nil
}

// AtLeast reports whether nats-server has this version, such as "2.11", or a later one. The script .ci/older-servers
// links older servers into the tests.
func AtLeast(version string) bool {
	return slices.Compare(majorAndMinor(server.VERSION), majorAndMinor(version)) >= 0
}

func majorAndMinor(version string) []int {
	var major, minor int
	if _, err := fmt.Sscanf(version, "%d.%d", &major, &minor); err != nil {
		panic(fmt.Sprintf("natsserver: version %q: %v", version, err))
	}
	return []int{major, minor}
}

// Need skips a test if nats-server is older than version, which has introduced the feature.
func Need(t testing.TB, version, feature string) {
	t.Helper()
	if !AtLeast(version) {
		t.Skipf("UNSUPPORTED: %s needs nats-server %s, and this is %s", feature, version, server.VERSION)
	}
}

// Stop stops a server and waits until its goroutines have ended.
func Stop(s *server.Server) {
	s.Shutdown()
	s.WaitForShutdown()
}
