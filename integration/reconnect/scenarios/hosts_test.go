//go:build slow

package scenarios_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/memnet"
)

// lastAddress is the number of the last loopback address that was returned.
var lastAddress atomic.Int32

// address returns an unused loopback address, so that the same port is free at several addresses. The process ID makes
// the addresses of parallel processes different.
func address(t *testing.T) netip.Addr {
	t.Helper()
	n := lastAddress.Add(1)
	ip := netip.AddrFrom4([4]byte{127, byte(16 + os.Getpid()%200), byte(n >> 8), byte(n)})
	l, err := net.Listen("tcp", netip.AddrPortFrom(ip, 0).String())
	if err != nil {
		t.Skipf("UNSUPPORTED: this system has no other loopback addresses: %v", err)
	}
	l.Close()
	return ip
}

// freePort returns a port that is reserved for this test.
func freePort(t *testing.T) uint16 {
	t.Helper()
	return uint16(testenv.Port(t))
}

// running is a running broker.
type running struct {
	url  string
	stop func() // waits until the broker no longer listens
}

// brokers has a function that starts each kind of broker.
var brokers = map[string]starter{
	"vigil": func(t *testing.T, at netip.AddrPort) running {
		t.Helper()
		port := int(at.Port())
		if port == 0 {
			port = broker.RandomPort
		}
		b, err := broker.Start(broker.Config{Host: at.Addr().String(), Port: port})
		testenv.Must(t, err)
		stop := sync.OnceFunc(func() { _ = b.Shutdown(context.Background()) })
		t.Cleanup(stop)
		return running{b.URL(), stop}
	},
	"nats-server": func(t *testing.T, at netip.AddrPort) running {
		t.Helper()
		s := natsServer(t, at, nil)
		return running{s.ClientURL(), func() { s.Shutdown(); s.WaitForShutdown() }}
	},
}

// natsServer starts a nats-server, which ends with the test. change may change its options.
func natsServer(t *testing.T, at netip.AddrPort, change func(*server.Options)) *server.Server {
	t.Helper()
	o := server.Options{Host: at.Addr().String(), Port: int(at.Port())}
	if change != nil {
		change(&o)
	}
	return natsserver.Start(t, o)
}

// starter starts a broker, which ends with the test.
type starter func(t *testing.T, at netip.AddrPort) running

// each runs a test with both kinds of brokers.
func each(t *testing.T, f func(t *testing.T, start starter)) {
	for kind, start := range brokers {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f(t, start)
		})
	}
}

// local is any free port of 127.0.0.1.
var local = netip.MustParseAddrPort("127.0.0.1:0")

// faultyHosts are the kinds of hosts without a working broker.
var faultyHosts = map[string]func(t *testing.T, at netip.AddrPort){
	"silent":  silent,
	"refuses": func(*testing.T, netip.AddrPort) {},
	"mute": func(t *testing.T, at netip.AddrPort) {
		answer(t, at, func(c net.Conn) { _, _ = io.Copy(io.Discard, c) })
	},
	"closes": func(t *testing.T, at netip.AddrPort) {
		answer(t, at, func(net.Conn) {})
	},
	"foreign": func(t *testing.T, at netip.AddrPort) {
		answer(t, at, func(c net.Conn) {
			_, _ = io.WriteString(c, "220 mail.example ESMTP\r\n")
			_, _ = io.Copy(io.Discard, c)
		})
	},
}

// answer accepts connections, and closes each when f has returned. It ends with the test, or with stop.
func answer(t *testing.T, at netip.AddrPort, f func(net.Conn)) (addr string, stop func()) {
	t.Helper()
	l, err := net.Listen("tcp", at.String())
	testenv.Must(t, err)
	return answerOn(t, l, f)
}

// answerInMemory is answer for a test in virtual time. Clients must dial with the network.
func answerInMemory(t *testing.T, f func(net.Conn)) (addr string, network *memnet.Network) {
	t.Helper()
	network = memnet.New()
	l := testenv.MustGet[net.Listener](t)(network.Listen("127.0.0.1:4222"))
	addr, _ = answerOn(t, l, f)
	return addr, network
}

func answerOn(t *testing.T, l net.Listener, f func(net.Conn)) (addr string, stop func()) {
	var mu sync.Mutex
	open := make(map[net.Conn]bool)
	ended := false
	var wg sync.WaitGroup
	wg.Go(func() {
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			mu.Lock()
			open[c] = true
			if ended {
				c.Close()
			}
			mu.Unlock()
			wg.Go(func() {
				f(c)
				c.Close()
				mu.Lock()
				delete(open, c)
				mu.Unlock()
			})
		}
	})
	stop = sync.OnceFunc(func() {
		l.Close()
		mu.Lock()
		ended = true
		for c := range open {
			c.Close()
		}
		mu.Unlock()
		wg.Wait()
	})
	t.Cleanup(stop)
	return l.Addr().String(), stop
}

// forward copies data in both directions until one of the connections ends.
func forward(a, b net.Conn) {
	var wg sync.WaitGroup
	for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
		wg.Go(func() {
			_, _ = io.Copy(way[0], way[1])
			a.Close()
			b.Close()
		})
	}
	wg.Wait()
}

// at returns the URL for a host and a port.
func at(host string, port uint16) string {
	return "nats://" + net.JoinHostPort(host, strconv.Itoa(int(port)))
}
