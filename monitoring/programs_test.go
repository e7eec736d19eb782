//go:build slow

package monitoring

import (
	"context"
	"net"
	"os"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/guard"
	"vigil/health"
	"vigil/heartbeat"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestMain(m *testing.M) {
	testenv.SideBySide(16)
	os.Exit(testenv.Run(m))
}

// program is a real client with its servers, and the recording of its metrics.
type program struct {
	recording
	servers     []*brokertest.Broker
	heartbeat   heartbeat.Method
	isRedundant bool
	work        sync.Mutex // the program hangs while the test holds it

	nc              *nats.Conn             // for the guard and the proxy
	sub             *subscriber.Subscriber // for the subscriber
	pub             *publisher.Publisher   // for the publisher
	proxyURL        string
	hasSeenLameDuck atomic.Bool
	use             func(subject string) // subscribes; the publisher publishes
}

// kinds starts each kind of program. Those that subscribe at two servers begin with "redundant".
var kinds = map[string]func(*program){
	"guard": func(p *program) { p.startGuard() },
	"redundant-guard": func(p *program) {
		p.startGuard()
		p.use = func(subject string) {
			testenv.MustGet[*guard.Subscription](p.t)(guard.Subscribe(p.nc, subject, func(*nats.Msg) { p.handle() }))
		}
	},
	"subscriber":           func(p *program) { p.startSubscriber() },
	"redundant-subscriber": func(p *program) { p.startSubscriber(subscriber.Redundant()) },
	"publisher": func(p *program) {
		pub := testenv.MustGet[*publisher.Publisher](p.t)(publisher.Connect(p.t.Context(), p.servers[0].URL(), publisher.Config{Heartbeat: p.heartbeat}))
		p.t.Cleanup(func() { pub.Close() })
		p.pub = pub
		p.handler, p.use = health.Handler(pub), func(subject string) { testenv.Must(p.t, pub.Publish(p.t.Context(), subject, nil)) }
	},
	"proxy": func(p *program) {
		p.startProxy()
		p.connect(p.proxyURL, nats.SetCustomDialer(p))
	},
	"shared-proxy": func(p *program) {
		p.startProxy("billing", "orders")
		p.connect(p.proxyURL, nats.Name("billing"))
		p.connect(p.proxyURL, nats.Name("orders"), nats.SetCustomDialer(p))
		p.await(clientsOf("billing"), clientsOf("orders"))
	},
	"unused-proxy": func(p *program) {
		p.startProxy()
		p.use = func(string) {}
	},
}

// clientsOf returns the metric of a program that the proxy expects.
func clientsOf(name string) string { return `proxy_program_clients{program="` + name }

func (p *program) handle() {
	p.work.Lock()
	defer p.work.Unlock()
}

func (p *program) connect(url string, options ...nats.Option) {
	quiet := nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})
	onLameDuck := nats.LameDuckModeHandler(func(*nats.Conn) { p.hasSeenLameDuck.Store(true) })
	usual := []nats.Option{nats.MaxReconnects(-1), nats.ReconnectWait(20 * time.Millisecond), quiet, onLameDuck}
	p.nc = testenv.MustGet[*nats.Conn](p.t)(natsclient.Connect(url, append(usual, options...)...))
	p.t.Cleanup(p.nc.Close)
	p.use = func(subject string) {
		testenv.MustGet[*nats.Subscription](p.t)(p.nc.Subscribe(subject, func(*nats.Msg) { p.handle() }))
	}
}

func (p *program) startGuard() {
	p.connect(p.servers[0].URL(), guard.Option(guard.Config{Heartbeat: p.heartbeat}))
	p.handler = health.Handler(guard.Client(p.nc))
}

func (p *program) startSubscriber(options ...subscriber.Option) {
	p.sub = testenv.MustGet[*subscriber.Subscriber](p.t)(subscriber.Connect(p.t.Context(), p.servers[0].URL(), subscriber.Config{Heartbeat: p.heartbeat}))
	p.t.Cleanup(func() { p.sub.Close() })
	p.handler, p.use = health.Handler(p.sub), func(subject string) {
		testenv.MustGet[*subscriber.Subscription](p.t)(p.sub.SubscribeFunc(subject, func(*subscriber.Msg) { p.handle() }, options...))
	}
}

func (p *program) startProxy(expected ...string) {
	running := testenv.MustGet[*proxy.Proxy](p.t)(proxy.Listen(proxy.Config{Servers: p.servers[0].URL(), Listen: "127.0.0.1:0", Heartbeat: p.heartbeat, Expected: expected}))
	ctx, stop := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { _ = running.Serve(ctx) })
	p.t.Cleanup(func() {
		stop()
		serving.Wait()
	})
	p.handler, p.skipped, p.proxyURL = running.HealthHandler(), 0, running.Addr().String()
}

// Dial makes nats.go behave like a client in Node or Python, which reads nothing while its program works.
func (p *program) Dial(network, address string) (net.Conn, error) {
	nc, err := net.Dial(network, address)
	return singleThreaded{nc, p}, err
}

type singleThreaded struct {
	net.Conn
	program *program
}

func (c singleThreaded) Read(b []byte) (int, error) {
	c.program.handle()
	return c.Conn.Read(b)
}
