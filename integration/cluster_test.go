package integration_test

import (
	"bufio"
	"context"
	"encoding/json"
	"fmt"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/heartbeat"
	"vigil/internal/lab"
	"vigil/internal/lab/fault"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// cluster is three nats-servers with routes, each on its own host.
type cluster []*host

// routePort is the port for routes.
const routePort = "6222"

func newCluster(t *testing.T) cluster {
	t.Helper()
	needPackets(t)
	c := make(cluster, 3)
	routes := make([]string, len(c))
	for i := range c {
		site, err := fault.NewSite(fault.PacketsDropped)
		testenv.Must(t, err)
		t.Cleanup(func() { testenv.Must(t, site.Close()) })
		c[i] = &host{broker: lab.NATSServer, mode: fault.PacketsDropped, site: site, addr: site.Addr()}
		ip, _, err := net.SplitHostPort(site.Addr())
		testenv.Must(t, err)
		routes[i] = net.JoinHostPort(ip, routePort)
	}
	for i := range c {
		c[i].routes = strings.Join(append([]string{routes[i]}, slices.Delete(slices.Clone(routes), i, i+1)...), ",")
		c[i].start(t)
	}
	c.awaitRoutes(t)
	return c
}

// awaitRoutes waits until every member announces all members.
func (c cluster) awaitRoutes(t *testing.T) {
	t.Helper()
	for _, h := range c {
		testenv.Eventually(t, "the routes of "+h.addr, func() bool {
			conn, err := net.DialTimeout("tcp", h.addr, time.Second)
			if err != nil {
				return false
			}
			defer conn.Close()
			testenv.Must(t, conn.SetDeadline(time.Now().Add(patience)))
			line, err := bufio.NewReader(conn).ReadString('\n')
			var info struct {
				ConnectURLs []string `json:"connect_urls"`
			}
			return err == nil && json.Unmarshal([]byte(strings.TrimPrefix(line, "INFO ")), &info) == nil &&
				len(info.ConnectURLs) == len(c)
		})
	}
}

// at returns the member with this URL.
func (c cluster) at(t *testing.T, url string) *host {
	t.Helper()
	for _, h := range c {
		if h.url() == url {
			return h
		}
	}
	t.Fatalf("%s is no member", url)
	return nil
}

// The host of the server to which clients are connected loses power, without a FIN. The clients continue on another
// server of the cluster.
func TestClusterNodeVanishes(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	const within, clients = time.Second, 4
	samples := testenv.Pick(0, 12, 100)
	c := newCluster(t)
	beat := heartbeat.Within(within)
	var listeners []*listener
	for range clients {
		l := listen(t, c[0], subscriber.Config{Heartbeat: beat})
		l.collect(t, "numbers", "")
		listeners = append(listeners, l)
	}
	reconnected := make(chan time.Time, 100)
	stock, err := nats.Connect(c[0].url(), nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2), nats.MaxReconnects(-1),
		nats.RetryOnFailedConnect(true),
		nats.ReconnectHandler(func(*nats.Conn) { reconnected <- time.Now() }))
	testenv.Must(t, err)
	defer stock.Close()

	var ours, theirs []time.Duration
	for len(ours) < samples {
		var url string
		testenv.Eventually(t, "the first client is connected", func() bool {
			status := listeners[0].Status()
			url = status.Server
			return status.State == subscriber.StateConnected
		})
		h := c.at(t, url)
		here := stock.ConnectedUrl() == h.url()
		var concerned []*listener
		var places []int
		for _, l := range listeners {
			if l.Status().Server == h.url() {
				concerned, places = append(concerned, l), append(places, l.events.len())
			}
		}
		vanished := h.vanish(t)
		for i, l := range concerned {
			resumed := l.events.awaitDeaf(t, places[i])
			lost := l.events.await(t, places[i], subscriber.EventLost)
			ours = append(ours, resumed.ReceivedAt.Sub(vanished))
			if resumed.Server == h.url() {
				t.Errorf("resumed at the node that vanished: %v", &l.events)
			}
			checkCause(t, "a client", lost, subscriber.CauseHostGone)
		}
		if here {
			theirs = append(theirs, testenv.Await(t, "nats.go reconnects", reconnected).Sub(vanished))
		}
		h.comeBack(t)
		c.awaitRoutes(t)
	}
	t.Logf("back after: %d of Vigil's with a bound of %v: %s; %d of nats.go's with 1 s and 2 PINGs: %s",
		len(ours), beat.Bound(), spread(ours), len(theirs), spread(theirs))
}

func spread(d []time.Duration) string {
	if len(d) == 0 {
		return "none"
	}
	d = slices.Sorted(slices.Values(d))
	return fmt.Sprintf("min %.3f s, median %.3f s, max %.3f s", d[0].Seconds(), d[len(d)/2].Seconds(), d[len(d)-1].Seconds())
}

// startMembers starts a cluster in this process. Clients connect to the address host.
func startMembers(t *testing.T, n int, host string) (members []*server.Server) {
	t.Helper()
	for i := range n {
		o := &server.Options{
			Host: host, Port: server.RANDOM_PORT, NoSigs: true, NoLog: true, ServerName: fmt.Sprint("n", i),
			// Without a pool of routes, NumRoutes is the number of connected members.
			Cluster:          server.ClusterOpts{Name: "vigil", Host: "127.0.0.1", Port: server.RANDOM_PORT, PoolSize: -1},
			LameDuckDuration: 2 * patience, LameDuckGracePeriod: patience,
		}
		if i > 0 {
			o.Routes = server.RoutesFromStr(fmt.Sprintf("nats-route://%v", members[0].ClusterAddr()))
		}
		members = append(members, natsserver.Start(t, *o))
	}
	testenv.Eventually(t, "the routes", func() bool {
		return !slices.ContainsFunc(members, func(s *server.Server) bool { return s.NumRoutes() < n-1 })
	})
	return members
}

// A member of a cluster enters lame duck mode. Its client moves to another member, and misses no message. It gets no
// message twice, except those that the routes deliver late.
//
// A queue group may miss messages. When a message for the group arrives on a route, and the group's member on that
// server has just left, nats-server drops the message. It makes no difference whether the member has sent UNSUB or
// closed its connection.
func TestClusterLameDuck(t *testing.T) {
	t.Parallel()
	members := startMembers(t, 3, "127.0.0.1")
	lame, other := members[0], members[2]
	h := &host{addr: strings.TrimPrefix(lame.ClientURL(), "nats://")}
	patient := heartbeat.Within(patience)
	l := listen(t, h, subscriber.Config{Heartbeat: patient, AttemptTimeout: patience})
	got := l.collect(t, "numbers", "")
	queued := l.collect(t, "numbers", "group")
	f := startFeed(t, &host{addr: strings.TrimPrefix(other.ClientURL(), "nats://")}, publisher.Config{Heartbeat: patient}, "numbers", 1, 10)
	got.await(t, 100)
	queued.await(t, 100)

	stopped := make(chan struct{})
	go func() { defer close(stopped); lame.LameDuckShutdown() }()
	resumed := l.events.await(t, 0, subscriber.EventResumed)
	left := time.Now()
	got.await(t, f.next()+100)
	lame.Shutdown() // it would wait for the end of its grace period
	testenv.Await(t, "the lame duck's end", stopped)
	n := f.finish(t)
	got.await(t, n-1)
	queued.await(t, n-1)

	lost := l.events.await(t, 0, subscriber.EventLost)
	if lost.Loss.Cause != subscriber.CauseLameDuck || resumed.Deaf() != 0 {
		t.Errorf("events:\n%s", &l.events)
	}
	for name, list := range map[string][]int{"plain": got.list(t), "queue": queued.list(t)} {
		first := slices.Min(list)
		distinct := slices.Compact(slices.Sorted(slices.Values(list)))
		missing, onRoutes := n-first-len(distinct), 0
		if name == "queue" { // nats-server also chooses members that are reached over a route
			onRoutes = burstLength
		}
		if missing > onRoutes {
			t.Errorf("%s: %d of %d messages are missing", name, missing, n)
		}
		t.Logf("%s: %d messages, %d missing, %d twice; left %v after the announcement", name, len(list), missing, len(list)-len(distinct),
			left.Sub(l.events.await(t, 0, subscriber.EventLameDuck).ReceivedAt))
	}
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	testenv.Must(t, l.Flush(ctx))
}
