package natstest

import (
	"context"
	"fmt"
	"maps"
	"net"
	"net/url"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest"
	"vigil/internal/testkit/faultproxy"
)

// cluster has the servers of one call of Start or StartCluster.
type cluster struct {
	// Fixed before the first server starts.
	proxies   *faultproxy.Cluster
	hasRoutes bool                     // false for Start
	members   []atomic.Pointer[member] // an element is nil until its server was started
}

// member is the latest server at one place of a cluster.
type member struct {
	server    *server.Server
	routeAddr *net.TCPAddr // the server returns it only while it runs
}

func newCluster(size int) *cluster {
	c := &cluster{members: make([]atomic.Pointer[member], size)}
	c.proxies = faultproxy.NewCluster(size, c.awaitInterest)
	return c
}

// start starts member i. Its start and each Restart return when all running servers know each other's
// subscriptions.
func (c *cluster) start(t testing.TB, i int, cfg Config) *brokertest.Broker {
	t.Helper()
	set := newSettings(t, cfg, func(o *server.Options) { c.join(i, o) })
	return brokertest.StartBackend(t, func(addr net.Addr) (brokertest.Backend, error) {
		s, err := serve(addr, set)
		if err != nil {
			return nil, err
		}
		c.members[i].Store(&member{server: s, routeAddr: s.ClusterAddr()})
		b := backend{server: s, addr: addr, settings: set, cluster: c}
		ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
		defer cancel()
		if err := c.awaitInterest(ctx); err != nil {
			b.Stop()
			return nil, err
		}
		return b, nil
	}, cfg.Config)
}

// join sets the options for member i of the cluster: its name, its cluster port, and routes to the
// members that were started before. At the first start the port is any free one. A Restart uses the same
// port again, unless another socket has taken it meanwhile.
func (c *cluster) join(i int, o *server.Options) {
	if !c.hasRoutes {
		return
	}
	o.ServerName = fmt.Sprintf("server-%d", i+1)
	o.Cluster = server.ClusterOpts{Name: "brokertest", Host: "127.0.0.1", Port: server.RANDOM_PORT, PoolSize: -1}
	for k := range c.members {
		other := c.members[k].Load()
		switch {
		case other == nil:
		case k == i:
			o.Cluster.Port = portIfFree(other.routeAddr)
		default:
			o.Routes = append(o.Routes, routeURL(other.routeAddr.Port))
		}
	}
	// JetStream refuses to start in a cluster without a configured route. So the first server gets one to itself.
	if o.JetStream && len(o.Routes) == 0 && c.members[i].Load() == nil {
		o.Cluster.Port = portIfFree(&net.TCPAddr{IP: net.IPv4(127, 0, 0, 1)})
		o.Routes = []*url.URL{routeURL(o.Cluster.Port)}
	}
}

func routeURL(port int) *url.URL {
	return &url.URL{Scheme: "nats-route", Host: fmt.Sprintf("127.0.0.1:%d", port)}
}

// portIfFree returns the port of addr, or a free one for port 0. If the port is in use, it returns RANDOM_PORT.
func portIfFree(addr *net.TCPAddr) int {
	l, err := net.ListenTCP("tcp", addr)
	if err != nil {
		return server.RANDOM_PORT
	}
	defer l.Close()
	return l.Addr().(*net.TCPAddr).Port
}

// others returns the running servers except s.
func (c *cluster) others(s *server.Server) (running []*server.Server) {
	for i := range c.members {
		if m := c.members[i].Load(); m != nil && m.server != s && m.server.Running() {
			running = append(running, m.server)
		}
	}
	return running
}

// awaitInterest waits until each running server has a route to the others, and knows their present
// subscriptions.
func (c *cluster) awaitInterest(ctx context.Context) error {
	for _, from := range c.others(nil) {
		for _, to := range c.others(from) {
			if err := awaitKnown(ctx, from, to); err != nil {
				return fmt.Errorf("natstest: cluster: %s has no route to %s, or lacks its subscriptions: %w", to.Name(), from.Name(), err)
			}
		}
	}
	return nil
}

// awaitKnown waits until to knows the present subscriptions of from, or one of the servers has stopped.
func awaitKnown(ctx context.Context, from, to *server.Server) error {
	subs := clientSubscriptions(from)
	if filtersRoutes(from) || filtersRoutes(to) {
		subs = nil
	}
	return poll(ctx, func() bool {
		known, hasRoute := routeTo(to, from.ID())
		if hasRoute && knowsAll(known, subs) {
			return true
		}
		present := clientSubscriptions(from)
		maps.DeleteFunc(subs, func(id subID, sub interest) bool { return present[id] != sub })
		return !from.Running() || !to.Running()
	})
}

// awaitLeft waits until the other servers have removed their routes to a stopped one. Until then, they send
// it a share of each queue group's messages.
func (c *cluster) awaitLeft(stopped *server.Server) {
	ctx, cancel := context.WithTimeout(context.Background(), readyTimeout)
	defer cancel()
	for _, other := range c.others(stopped) {
		_ = poll(ctx, func() bool { // the server has stopped, even if another one is late
			_, hasRoute := routeTo(other, stopped.ID())
			return !hasRoute
		})
	}
}

// poll waits until isDone returns true.
func poll(ctx context.Context, isDone func() bool) error {
	tick := time.NewTicker(time.Millisecond)
	defer tick.Stop()
	for !isDone() {
		select {
		case <-tick.C:
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}
