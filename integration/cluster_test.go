package integration_test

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
	"vigil/integration/internal/cluster"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsserver"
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
	testenv.NeedAll(t)
	t.Parallel()
	const within, clients = time.Second, 4
	samples := testenv.Pick(0, 12, 100)
	c := cluster.Start(t, cluster.Config{NoLocal: true})
	c.AwaitAnnounced()
	beat := heartbeat.Within(within)
	var listeners []*listener
	for range clients {
		l := listen(t, &host{addr: c[0].Addr()}, subscriber.Config{Heartbeat: beat})
		l.collect(t, "numbers", "")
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
		var concerned []*listener
		var places []int
		for _, l := range listeners {
			if l.Status().Server == h.URL() {
				concerned, places = append(concerned, l), append(places, l.events.len())
			}
		}
		testenv.Must(t, h.Site.Vanish())
		vanished := time.Now()
		for i, l := range concerned {
			resumed := l.events.awaitDeaf(t, places[i])
			lost := l.events.await(t, places[i], subscriber.EventLost)
			ours = append(ours, resumed.ReceivedAt.Sub(vanished))
			if resumed.Server == h.URL() {
				t.Errorf("resumed at the node that vanished: %v", &l.events)
			}
			checkCause(t, "a client", lost, subscriber.CauseHostGone)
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
	o := server.Options{LameDuckDuration: 2 * patience, LameDuckGracePeriod: patience}
	members := natsserver.StartCluster(t, o, o, o)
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
