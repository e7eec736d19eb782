//go:build slow

package scenarios_test

import (
	"fmt"
	"net"
	"net/netip"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/connection"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/subscriber"
)

// A host name may have several addresses, some of which have no broker. These tests describe the addresses as a list:
// "silent, well" is a host that does not answer, and then a broker.

// lists returns the lists to test: each fault before and after the broker. With all tests enabled, there are also lists
// with several faults in every order.
func lists() (all []string) {
	for fault := range faultyHosts {
		all = append(all, fault+", well", "well, "+fault)
	}
	for a := range faultyHosts {
		for b := range faultyHosts {
			all = append(all, a+", "+b+", well", a+", well, "+b)
		}
	}
	five := []string{"silent", "refuses", "mute", "closes", "well"}
	for range five {
		all = append(all, strings.Join(five, ", "))
		five = append(five[1:], five[0])
	}
	return append(all, "silent, silent, silent, silent, well", "mute, mute, mute, mute, well", "foreign, foreign, foreign, foreign, well")
}

// Connect tries each server once. That must be enough if one of the addresses has a broker.
func TestOnlyOneAddressWorks(t *testing.T) {
	t.Parallel()
	for _, list := range lists() {
		t.Run(list, func(t *testing.T) {
			t.Parallel()
			each(t, func(t *testing.T, start starter) {
				port := freePort(t)
				var ips []netip.Addr
				for fault := range strings.SplitSeq(list, ", ") {
					ip := address(t)
					ips = append(ips, ip)
					if behind := netip.AddrPortFrom(ip, port); fault == "well" {
						start(t, behind)
					} else {
						faultyHosts[fault](t, behind)
					}
				}
				connectSubscriber(t, at(names.name(t, label(t), ips...), port), subscriber.Config{})
			})
		})
	}
}

// The broker at one address ends and does not come back. The other addresses have another broker, and faults.
func TestAnotherAddressAfterALoss(t *testing.T) {
	t.Parallel()
	for fault, make := range faultyHosts {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			each(t, func(t *testing.T, start starter) {
				port, first, second, last := freePort(t), address(t), address(t), address(t)
				old := start(t, netip.AddrPortFrom(first, port))
				make(t, netip.AddrPortFrom(second, port))
				start(t, netip.AddrPortFrom(last, port))
				s, events := connectSubscriber(t, at(names.name(t, label(t), first, second, last), port), subscriber.Config{})
				old.stop()
				back := events.Next(t, connection.EventResumed)
				if back.Attempt > 2 {
					t.Errorf("reconnected at attempt %d, although each attempt tries all addresses:\n%s", back.Attempt, events)
				}
				testenv.Must(t, s.Flush(withTimeout(t)))
			})
		})
	}
}

// IPv4 and IPv6 are tried in parallel, in either order.
func TestBothFamilies(t *testing.T) {
	t.Parallel()
	if l, err := net.Listen("tcp", "[::1]:0"); err != nil {
		t.Skipf("UNSUPPORTED: no IPv6 here: %v", err)
	} else {
		l.Close()
	}
	for fault, make := range faultyHosts {
		for _, well := range []string{"IPv4", "IPv6"} {
			t.Run(fault+", "+well+" is well", func(t *testing.T) {
				t.Parallel()
				port, four, six := freePort(t), address(t), netip.IPv6Loopback()
				broker, other := four, six
				if well == "IPv6" {
					broker, other = six, four
				}
				make(t, netip.AddrPortFrom(other, port))
				brokers["vigil"](t, netip.AddrPortFrom(broker, port))
				connectSubscriber(t, at(names.name(t, label(t), four, six), port), subscriber.Config{})
			})
		}
	}
}

// If the DNS server stops answering, the client still reconnects to a broker at the same address.
func TestNameServerIsSilentAfterALoss(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, start starter) {
		where := netip.AddrPortFrom(address(t), freePort(t))
		b := start(t, where)
		name := names.name(t, label(t), where.Addr())
		_, events := connectSubscriber(t, at(name, where.Port()), subscriber.Config{})
		names.hold(t, name, where.Addr())
		b.stop()
		// The client uses the last DNS result for some time, without another query.
		for events.Next(t, connection.EventRetrying).Attempt < testenv.Pick(3, 10, 10) {
		}
		start(t, where)
		events.Next(t, connection.EventResumed)
	})
}

// A pod was replaced: its address no longer exists, and the name has another one.
func TestAddressChanges(t *testing.T) {
	t.Parallel()
	for _, fault := range []string{"silent", "refuses", "mute"} {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			port, old, replaced := freePort(t), address(t), address(t)
			b := brokers["vigil"](t, netip.AddrPortFrom(old, port))
			name := names.name(t, label(t), old)
			_, events := connectSubscriber(t, at(name, port), subscriber.Config{})
			for range 3 { // repeatedly
				b.stop()
				faultyHosts[fault](t, netip.AddrPortFrom(old, port))
				names.set(name, zone{ips: []netip.Addr{replaced}})
				b = brokers["vigil"](t, netip.AddrPortFrom(replaced, port))
				events.Next(t, connection.EventResumed)
				old, replaced = replaced, address(t)
			}
		})
	}
}

// A name has moved, and its old server still answers. The DNS server needs longer than a reconnect would.
func TestNameMovesAwayFromAWorkingServer(t *testing.T) {
	t.Parallel()
	port, old, next := freePort(t), address(t), address(t)
	oldServer := natsServer(t, netip.AddrPortFrom(old, port), func(*server.Options) {})
	nextServer := natsServer(t, netip.AddrPortFrom(next, port), func(*server.Options) {})
	name := names.name(t, label(t), old)
	// After a late PONG, the client would not wait for the DNS server.
	_, events := connectSubscriber(t, at(name, port), subscriber.Config{Heartbeat: heartbeat.Within(patience)})
	var isLookedUp atomic.Bool
	answer := make(chan struct{})
	names.set(name, zone{ips: []netip.Addr{next}, wait: answer, onQuery: sync.OnceFunc(func() {
		isLookedUp.Store(true)
		time.AfterFunc(200*time.Millisecond, func() { close(answer) })
	})})
	// The client reconnects without a lookup while its DNS result is new.
	testenv.Eventually(t, "a reconnect with a lookup", func() bool {
		for _, c := range testenv.MustGet[*server.Connz](t)(oldServer.Connz(nil)).Conns {
			testenv.Must(t, oldServer.DisconnectClientByID(c.Cid))
		}
		events.Next(t, connection.EventResumed)
		return isLookedUp.Load()
	})
	if nextServer.NumClients() == 0 {
		t.Error("the client has returned to the old address")
	}
}

// The DNS server may answer late, for example because the first one is dead.
func TestNameServerIsLate(t *testing.T) {
	t.Parallel()
	where := netip.AddrPortFrom(address(t), freePort(t))
	brokers["vigil"](t, where)
	name := label(t) + domain
	time.AfterFunc(3*time.Second, names.hold(t, name, where.Addr()))
	connectSubscriber(t, at(name, where.Port()), subscriber.Config{})
}

// In Kubernetes or Docker Compose, a name exists only when its broker does. The client looks it up as often as it tries
// a broker that does not listen yet.
func TestNameComesLater(t *testing.T) {
	t.Parallel()
	where := netip.AddrPortFrom(address(t), freePort(t))
	name := label(t) + domain
	_, events := connectSubscriber(t, at(name, where.Port()), subscriber.Config{NoWait: true})
	for range 8 {
		if e := events.Next(t, connection.EventRetrying); e.Next.Sub(e.At) > 510*time.Millisecond {
			t.Errorf("waits for %v:\n%s", e.Next.Sub(e.At), events)
		}
	}
	brokers["vigil"](t, where)
	names.name(t, strings.TrimSuffix(name, domain), where.Addr())
	events.Next(t, connection.EventConnected)
}

// A DNS server, or a firewall in front of it, does not answer queries for one address family. The client connects while
// such a query is unanswered. In this test, the resolver does not stop waiting for the answer: see resolverConn.
func TestNameServerAnswersHalf(t *testing.T) {
	t.Parallel()
	for kind, mute := range map[string]uint16{"IPv4 only": ipv6, "IPv6 only": ipv4} {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			where := netip.AddrPortFrom(address(t), freePort(t))
			if mute == ipv4 {
				where = netip.AddrPortFrom(netip.IPv6Loopback(), where.Port())
			}
			brokers["vigil"](t, where)
			name := label(t) + domain
			wait := make(chan struct{})
			defer close(wait)
			names.set(name, zone{ips: []netip.Addr{where.Addr()}, wait: wait, only: mute})
			connectSubscriber(t, at(name, where.Port()), subscriber.Config{})
		})
	}
}

// label returns a label for a DNS name, made from the name of the test.
func label(t *testing.T) string {
	known := []rune("abcdefghijklmnopqrstuvwxyz0123456789")
	text := strings.Map(func(r rune) rune {
		if slices.Contains(known, r) {
			return r
		}
		return -1
	}, strings.ToLower(t.Name()))
	return fmt.Sprintf("n%d%.40s", lastAddress.Add(1), text)
}
