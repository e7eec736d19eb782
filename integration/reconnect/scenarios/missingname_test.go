//go:build slow

package scenarios_test

import (
	"context"
	"io"
	"net"
	"net/netip"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// drivers has a function that connects each kind of program to url, until the test ends.
var drivers = map[string]func(t *testing.T, url string){
	"subscriber": func(t *testing.T, url string) { connectSubscriber(t, url, subscriber.Config{Name: program}) },
	"publisher":  func(t *testing.T, url string) { connectPublisher(t, url, publisher.Config{Name: program}) },
	"guard":      func(t *testing.T, url string) { connectNATS(t, url, guard.Option(guard.Config{})) },
	"proxy": func(t *testing.T, url string) {
		p := testenv.MustGet[*proxy.Proxy](t)(proxy.Listen(proxy.Config{Servers: url, Listen: "127.0.0.1:0"}))
		ctx, stop := context.WithCancel(context.Background())
		var serving sync.WaitGroup
		serving.Go(func() { _ = p.Serve(ctx) })
		t.Cleanup(serving.Wait)
		t.Cleanup(stop)
		connectNATS(t, p.Addr().String())
	},
}

const program = "the program"

func connectNATS(t *testing.T, url string, options ...nats.Option) {
	options = append(options, nats.Name(program), nats.MaxReconnects(-1), nats.ReconnectWait(100*time.Millisecond), nats.Timeout(patience))
	nc := testenv.MustGet[*nats.Conn](t)(nats.Connect(url, options...))
	t.Cleanup(nc.Close)
}

func hasProgram(t *testing.T, s *server.Server) bool {
	for _, c := range testenv.MustGet[*server.Connz](t)(s.Connz(nil)).Conns {
		if c.Name == program {
			return true
		}
	}
	return false
}

// container passes the connections at where on to s, until the test ends. After vanish, it frees the address without a FIN.
func container(t *testing.T, where netip.AddrPort, s *server.Server) (vanish func()) {
	l := testenv.MustGet[net.Listener](t)(net.Listen("tcp", where.String()))
	up, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	context.AfterFunc(up, func() { l.Close() })
	running.Go(func() {
		for {
			front, err := l.Accept()
			if err != nil {
				return
			}
			context.AfterFunc(t.Context(), func() { front.Close() })
			back, err := net.Dial("tcp", s.Addr().String())
			if err != nil {
				t.Error(err)
				return
			}
			context.AfterFunc(up, func() { back.Close() })
			running.Go(func() { _, _ = io.Copy(front, back) })
			running.Go(func() { _, _ = io.Copy(back, front) })
		}
	})
	return func() {
		stop()
		l.Close()
	}
}

// A container vanishes with its name, and another system's server gets its address. Later the name has a new address.
func TestFreedAddressHasAnotherServer(t *testing.T) {
	t.Parallel()
	for kind, connect := range drivers {
		for answer, tc := range map[string]struct {
			domain    string
			code      byte
			perLookup int32 // the queries of one lookup, with its repeats
		}{"not found": {domain, notFound, 4}, "SERVFAIL without a dot": {"", servFail, 12}, "REFUSED without a dot": {"", refused, 12}} {
			t.Run(kind+", "+answer, func(t *testing.T) {
				t.Parallel()
				port, name := freePort(t), label(t)+tc.domain
				old, next := netip.AddrPortFrom(address(t), port), netip.AddrPortFrom(address(t), port)
				own := natsServer(t, next, func(*server.Options) {})
				vanish := container(t, old, own)
				var before, queries atomic.Int32
				names.set(name, zone{ips: []netip.Addr{old.Addr()}, onQuery: func() { before.Add(1) }})
				connect(t, at(name, port))
				if kind == "guard" { // it looks the name up after nats.go, and each lookup has two queries
					testenv.Eventually(t, "the guard's own lookup", func() bool { return before.Load() >= 4 })
				}

				names.set(name, zone{code: tc.code, onQuery: func() { queries.Add(1) }})
				vanish()
				// Until a lookup has ended, the program may use the old address. A longer wait would hide a fault of the guard.
				testenv.Eventually(t, "a finished lookup of the missing name", func() bool { return queries.Load() > tc.perLookup })
				other := natsServer(t, old, func(*server.Options) {})
				testenv.Eventually(t, "several more lookups", func() bool {
					if hasProgram(t, other) {
						t.Fatal("the program has logged in at the other system's server")
					}
					return queries.Load() > tc.perLookup+20
				})

				names.set(name, zone{ips: []netip.Addr{next.Addr()}})
				testenv.Eventually(t, "the return to its own server", func() bool { return hasProgram(t, own) })
			})
		}
	}
}

// SERVFAIL for a name with dots shows only that the name server has trouble.
func TestNameServerFailsAfterALoss(t *testing.T) {
	t.Parallel()
	where := netip.AddrPortFrom(address(t), freePort(t))
	b := brokers["vigil"](t, where)
	name := names.name(t, label(t), where.Addr())
	_, events := connectSubscriber(t, at(name, where.Port()), subscriber.Config{})
	var isLookedUp atomic.Bool
	names.set(name, zone{code: servFail, onQuery: func() { isLookedUp.Store(true) }})
	b.stop()
	testenv.Eventually(t, "a lookup", isLookedUp.Load)
	brokers["vigil"](t, where)
	events.Next(t, connection.EventResumed)
}
