//go:build slow

package reconnect_test

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/heartbeat"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/rig"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

// memberAt returns the member with this URL.
func memberAt(t *testing.T, c cluster.Cluster, url string) *cluster.Server {
	t.Helper()
	for _, s := range c {
		if s.URL() == url {
			return s
		}
	}
	t.Fatalf("%s is no member", url)
	return nil
}

// The host of the server to which clients are connected loses power, without a FIN. The clients continue on another
// server of the cluster.
func TestClusterNodeVanishes(t *testing.T) {
	t.Parallel()
	const within, clients = time.Second, 4
	samples := testenv.Pick(0, 12, 100)
	c := cluster.Start(t, cluster.Config{NoLocal: true})
	c.AwaitAnnounced()
	beat := heartbeat.Within(within)
	var listeners []*rig.Listener
	for range clients {
		l := rig.Listen(t, &rig.Host{Addr: c[0].Addr()}, subscriber.Config{Heartbeat: beat})
		l.Collect(t, "numbers", "")
		listeners = append(listeners, l)
	}
	reconnected := make(chan time.Time, 100)
	stock, err := nats.Connect(c[0].URL(), nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2), nats.MaxReconnects(-1),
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
		h := memberAt(t, c, url)
		here := stock.ConnectedUrl() == h.URL()
		var concerned []*rig.Listener
		var places []int
		for _, l := range listeners {
			if l.Status().Server == h.URL() {
				concerned, places = append(concerned, l), append(places, l.Events.Len())
			}
		}
		testenv.Must(t, h.Site.Vanish())
		vanished := time.Now()
		for i, l := range concerned {
			resumed := l.Events.AwaitDeaf(t, places[i])
			lost := l.Events.Await(t, places[i], subscriber.EventLost)
			ours = append(ours, resumed.ReceivedAt.Sub(vanished))
			if resumed.Server == h.URL() {
				t.Errorf("resumed at the node that vanished: %v", &l.Events)
			}
			rig.CheckCause(t, "a client", lost, subscriber.CauseHostGone)
		}
		if here {
			theirs = append(theirs, testenv.Await(t, "nats.go reconnects", reconnected).Sub(vanished))
		}
		testenv.Must(t, h.Site.Restore())
		h.Start()
		c.AwaitAnnounced()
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

// A member of a cluster enters lame duck mode. Its client moves to another member, and misses no message. It gets no
// message twice, except those that the routes deliver late.
//
// A queue group may miss messages. When a message for the group arrives on a route, and the group's member on that
// server has just left, nats-server drops the message. It makes no difference whether the member has sent UNSUB or
// closed its connection.
func TestClusterLameDuck(t *testing.T) {
	t.Parallel()
	o := server.Options{LameDuckDuration: 2 * testenv.Patience, LameDuckGracePeriod: testenv.Patience}
	members := natsserver.StartCluster(t, o, o, o)
	lame, other := members[0], members[2]
	h := &rig.Host{Addr: strings.TrimPrefix(lame.ClientURL(), "nats://")}
	patient := heartbeat.Within(testenv.Patience)
	l := rig.Listen(t, h, subscriber.Config{Heartbeat: patient, AttemptTimeout: testenv.Patience})
	got := l.Collect(t, "numbers", "")
	queued := l.Collect(t, "numbers", "group")
	f := rig.StartFeed(t, &rig.Host{Addr: strings.TrimPrefix(other.ClientURL(), "nats://")}, publisher.Config{Heartbeat: patient}, "numbers", 1, 10)
	got.Await(t, 100)
	queued.Await(t, 100)

	stopped := make(chan struct{})
	go func() { defer close(stopped); lame.LameDuckShutdown() }()
	resumed := l.Events.Await(t, 0, subscriber.EventResumed)
	left := time.Now()
	got.Await(t, f.Next()+100)
	lame.Shutdown() // it would wait for the end of its grace period
	testenv.Await(t, "the lame duck's end", stopped)
	n := f.Finish(t)
	got.Await(t, n-1)
	queued.Await(t, n-1)

	lost := l.Events.Await(t, 0, subscriber.EventLost)
	if lost.Loss.Cause != subscriber.CauseLameDuck || resumed.Deaf() != 0 {
		t.Errorf("events:\n%s", &l.Events)
	}
	for name, list := range map[string][]int{"plain": got.List(t), "queue": queued.List(t)} {
		first := slices.Min(list)
		distinct := slices.Compact(slices.Sorted(slices.Values(list)))
		missing, onRoutes := n-first-len(distinct), 0
		if name == "queue" { // nats-server also chooses members that are reached over a route
			onRoutes = rig.BurstLength
		}
		if missing > onRoutes {
			t.Errorf("%s: %d of %d messages are missing", name, missing, n)
		}
		t.Logf("%s: %d messages, %d missing, %d twice; left %v after the announcement", name, len(list), missing, len(list)-len(distinct),
			left.Sub(l.Events.Await(t, 0, subscriber.EventLameDuck).ReceivedAt))
	}
	ctx, cancel := context.WithTimeout(t.Context(), testenv.Patience)
	defer cancel()
	testenv.Must(t, l.Flush(ctx))
}
