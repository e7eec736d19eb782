//go:build slow

package loadbalancer_test

import (
	"context"
	"net"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/internal/lab/cluster"
	"vigil/internal/lab/fault"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// After the cut, HAProxy passes on messages of the dead server. They must not count as its answer.
func TestServerDiesInAnOutageOfTheClient(t *testing.T) {
	haproxy := findHAProxy(t)
	t.Parallel()
	servers := cluster.Start(t, cluster.Config{RouteSettings: "no_advertise: true"})
	urls, _ := startHAProxy(t, haproxy, servers)
	site := testenv.MustGet[*fault.Site](t)(fault.NewSite(fault.PacketsDropped))
	t.Cleanup(func() { testenv.Must(t, site.Close()) })
	host := testenv.MustGet[*fault.Host](t)(site.Host())
	dial := func(ctx context.Context, network, address string) (conn net.Conn, _ error) {
		err := host.Inside(func() (err error) {
			conn, err = new(net.Dialer).DialContext(ctx, network, address)
			return err
		})
		return conn, err
	}
	var orders, numbers atomic.Int64
	testenv.MustGet[*nats.Subscription](t)(servers[1].Local.Subscribe("orders", func(*nats.Msg) { orders.Add(1) }))
	var events eventlog.Log
	sub := connectAt(t, urls[0], servers[0], subscriber.Config{Name: "shop", Dial: dial, OnEvent: events.Add})
	testenv.MustGet[*subscriber.Subscription](t)(sub.SubscribeFunc(subject, func(*subscriber.Msg) { numbers.Add(1) }))
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
	startPublisher(t, servers[1])
	testenv.Eventually(t, "the first number", func() bool { return numbers.Load() > 0 })

	testenv.Must(t, site.Cut(fault.Both))
	end := time.Now().Add(9 * time.Second) // between two attempts of HAProxy's TCP, so that another server answers first
	events.Next(t, connection.EventLost)
	testenv.Must(t, servers[0].Site.Vanish())
	const held = 20
	for range held {
		testenv.Must(t, pub.Publish(t.Context(), "orders", nil))
	}
	time.Sleep(time.Until(end)) // the length of the fault
	testenv.Must(t, site.Mend())
	if !testenv.Poll(func() bool { return orders.Load() == held }) {
		t.Errorf("%d of %d orders have arrived\n%v", orders.Load(), held, &events)
	}
}
