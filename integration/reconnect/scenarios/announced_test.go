//go:build slow

package scenarios_test

import (
	"context"
	"fmt"
	"net/netip"
	"strings"
	"sync"
	"testing"
	"time"

	"vigil/broker"
	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// announcing starts a broker that announces these addresses in its INFO.
func announcing(t *testing.T, at netip.AddrPort, urls ...string) (url string, stop func()) {
	t.Helper()
	b, err := broker.Start(broker.Config{Host: at.Addr().String(), Port: int(at.Port()), ConnectURLs: urls})
	testenv.Must(t, err)
	stop = sync.OnceFunc(func() { _ = b.Shutdown(context.Background()) })
	t.Cleanup(stop)
	return b.URL(), stop
}

// A broker announces addresses that the client cannot reach. When the broker is restarted, the client reconnects with
// the URL that it was given.
func TestAnnouncedAddressesCannotBeReached(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"silent", "refuses", "mute", "foreign"} {
		for _, n := range testenv.Pick([]int{5}, []int{1, 5, 50}, []int{1, 5, 50}) {
			t.Run(fmt.Sprintf("%d, %s", n, fault), func(t *testing.T) {
				t.Parallel()
				var urls []string
				for range n {
					elsewhere := netip.AddrPortFrom(address(t), freePort(t))
					faultyHosts[fault](t, elsewhere)
					urls = append(urls, elsewhere.String())
				}
				where := netip.AddrPortFrom(address(t), freePort(t))
				url, stop := announcing(t, where, urls...)
				_, events := connectSubscriber(t, url, subscriber.Config{})
				for range testenv.Pick(1, 3, 3) {
					stop()
					for range 5 {
						events.Next(t, connection.EventRetrying)
					}
					_, stop = announcing(t, where, urls...)
					events.Next(t, connection.EventResumed)
				}
			})
		}
	}
}

// With IgnoreAnnounced, the client tries only the given broker.
func TestIgnoreAnnounced(t *testing.T) {
	t.Parallel()
	where := netip.AddrPortFrom(address(t), freePort(t))
	other, _ := announcing(t, netip.AddrPortFrom(address(t), freePort(t)))
	url, stop := announcing(t, where, strings.TrimPrefix(other, "nats://"))
	_, events := connectSubscriber(t, url, subscriber.Config{IgnoreAnnounced: true})
	stop()
	for range 5 {
		if e := events.Next(t, connection.EventRetrying); e.Server != url {
			t.Fatalf("tries %s:\n%s", e.Server, events)
		}
	}
	announcing(t, where)
	if e := events.Next(t, connection.EventResumed); e.Server != url {
		t.Errorf("on %s", e.Server)
	}
}

// All brokers of a cluster, or their network, are down for a while. The given broker never comes back, but another one
// does.
func TestAnnouncedBrokerComesBackLater(t *testing.T) {
	t.Parallel()
	elsewhere := netip.AddrPortFrom(address(t), freePort(t))
	other, stopOther := announcing(t, elsewhere)
	url, stop := announcing(t, netip.AddrPortFrom(address(t), freePort(t)), strings.TrimPrefix(other, "nats://"))
	s, events := connectSubscriber(t, url, subscriber.Config{RetryCap: 20 * time.Millisecond})
	testenv.Must(t, s.Flush(withTimeout(t)))
	stopOther()
	stop()
	for range 50 {
		events.Next(t, connection.EventRetrying)
	}
	announcing(t, elsewhere)
	if e := events.Next(t, connection.EventResumed); e.Server != other {
		t.Errorf("on %s", e.Server)
	}
}
