//go:build slow

package loadbalancer_test

import (
	"encoding/binary"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
)

// proxiedShop publishes numbered orders through the proxy and HAProxy, at first to servers[0].
type proxiedShop struct {
	receiver // has the proxy's events
	servers  cluster.Cluster
	balancer *fault.Site

	sent, arrived, misplaced atomic.Uint64 // misplaced counts the orders that do not follow their predecessor
}

// startProxiedShop returns after the server's first PING, which comes within 3 s. A cut that catches data of the server
// would test another rule.
func startProxiedShop(t *testing.T) *proxiedShop {
	haproxy := findHAProxy(t)
	t.Parallel()
	s := &proxiedShop{servers: cluster.Start(t, cluster.Config{RouteSettings: "no_advertise: true"})}
	urls, balancer := startHAProxy(t, haproxy, s.servers)
	s.balancer = balancer
	var nc *nats.Conn
	testenv.Eventually(t, "a connection to the first server", func() bool {
		nc = tryProxy(t, &s.receiver, urls[0], s.servers[0], []nats.Option{nats.MaxReconnects(-1)})
		return nc != nil
	})
	t.Cleanup(nc.Close)
	testenv.MustGet[*nats.Subscription](t)(s.servers[1].Local.Subscribe("orders", func(m *nats.Msg) {
		number := binary.BigEndian.Uint64(m.Data)
		if last := s.arrived.Swap(number); last > 0 && number != last+1 {
			s.misplaced.Add(1)
		}
	}))
	var publishing sync.WaitGroup
	t.Cleanup(publishing.Wait)
	publishing.Go(func() {
		for t.Context().Err() == nil {
			_ = nc.Publish("orders", binary.BigEndian.AppendUint64(nil, s.sent.Add(1))) // a failure shows as a gap
			time.Sleep(5 * time.Millisecond)                                            // the rate of the orders
		}
	})
	testenv.Eventually(t, "the orders of 4 s", func() bool { return s.arrived.Load() > 800 })
	return s
}

// outlastCut cuts HAProxy off, calls afterMend, and waits for an order from after the cut.
func (s *proxiedShop) outlastCut(t *testing.T, afterMend func()) {
	testenv.Must(t, s.balancer.Cut(fault.Both))
	end := time.Now().Add(15 * time.Second) // 10 s before the next attempt of HAProxy's TCP
	s.events.Next(t, connection.EventLost)
	time.Sleep(time.Until(end)) // the length of the fault
	testenv.Must(t, s.balancer.Mend())
	last := s.sent.Load()
	afterMend()
	if !testenv.Poll(func() bool { return s.arrived.Load() > last }) {
		t.Fatalf("no order has arrived since the cut\n%v", &s.events)
	}
}

// HAProxy acknowledges the orders at once after the cut, but passes them on only with the next attempt of its own TCP.
func TestProxyKeepsTheOrderAfterACutOfTheBalancer(t *testing.T) {
	s := startProxiedShop(t)
	server := s.servers[0].Site
	testenv.Must(t, server.Cut(fault.ToHost))
	time.Sleep(100 * time.Millisecond) // the cut of HAProxy must catch an order on its way to the server
	s.outlastCut(t, func() {
		time.Sleep(5 * time.Second) // so another server answers first
		testenv.Must(t, server.Mend())
	})
	if n := s.misplaced.Load(); n > 0 {
		t.Errorf("%d orders do not follow their predecessor\n%v", n, &s.events)
	}
}

// With several orders in each round trip, some are always unacknowledged, as in an upload.
func TestProxyLeavesADeadServerDuringASteadyFlow(t *testing.T) {
	s := startProxiedShop(t)
	host := testenv.MustGet[*fault.Host](t)(s.balancer.Host())
	testenv.Must(t, host.Impair(fault.Both, fault.Impairment{Delay: 20 * time.Millisecond}))
	s.outlastCut(t, func() { testenv.Must(t, s.servers[0].Site.Vanish()) })
}
