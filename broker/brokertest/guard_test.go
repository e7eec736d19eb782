//go:build slow

package brokertest_test

import (
	"bufio"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"fmt"
	"io"
	"os"
	"os/exec"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/guard"
	"vigil/heartbeat"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// The guard and the proxy keep a stale connection for their PausedWait. They need real sockets for that.
func TestAwaitStaleDuringAPausedWait(t *testing.T) {
	t.Parallel()
	var tests sync.WaitGroup // they mostly wait, so -parallel need not limit them
	defer tests.Wait()
	for name, s := range map[string]pausedSetup{
		"guard":                                {},
		"guard, TLS 1.2, nats-server":          {TLS: tls.VersionTLS12, IsNATSServer: true},
		"guard, TLS first":                     {TLS: tls.VersionTLS13, IsTLSFirst: true},
		"guard, process, nats-server":          {IsProcess: true, IsNATSServer: true},
		"guard, process, TLS 1.3":              {IsProcess: true, TLS: tls.VersionTLS13},
		"proxy, nats-server":                   {HasProxy: true, IsNATSServer: true},
		"proxy, TLS 1.3":                       {HasProxy: true, TLS: tls.VersionTLS13},
		"proxy, process":                       {HasProxy: true, IsProcess: true},
		"proxy, process, TLS 1.2, nats-server": {HasProxy: true, IsProcess: true, TLS: tls.VersionTLS12, IsNATSServer: true},
		"proxy, process, TLS first":            {HasProxy: true, IsProcess: true, TLS: tls.VersionTLS13, IsTLSFirst: true},
	} {
		tests.Go(func() { t.Run(name, s.test) })
	}
}

// On a socket, a client whose data does not arrive keeps its connection, too. New data does not end that loss.
func TestAwaitStaleAfterAOneWayCut(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t)
	defer vigilClient(t, b.URL(), "orders.>", func([]byte) {})()
	within := brokertest.Within(testTimeout)
	b.AwaitSubscribers(t, "orders.>", 1)
	b.BlackHole(t, brokertest.ToBroker)
	b.AwaitStale(t, within)
	b.Heal(t)
	b.AwaitReconnect(t, within)
	b.Crash(t)
	b.AwaitStale(t, within)
}

// On sockets, the clients also have the kernel's data, and keep the connection to a paused server.
func TestClientsAreConnectedAfterAwaitReconnect(t *testing.T) {
	t.Parallel()
	var tests sync.WaitGroup
	defer tests.Wait()
	for server, s := range map[string]pausedSetup{
		"nats-server": {IsNATSServer: true},
		"TLS first":   {TLS: tls.VersionTLS13, IsTLSFirst: true},
	} {
		for name, o := range outages {
			tests.Go(func() { t.Run(server+","+name, func(t *testing.T) { s.testOutage(t, o) }) })
		}
	}
}

func (s pausedSetup) testOutage(t *testing.T, o outage) {
	b := s.startServer(t)
	plain := nats.GetDefaultOptions()
	plain.Url, plain.TLSConfig, plain.TLSHandshakeFirst = s.URL, s.trust(t), s.IsTLSFirst
	nc := testenv.MustGet[*nats.Conn](t)(withGuard(t, plain, heartbeat.Default())().Connect())
	defer nc.Close()
	sub := s.subscribe(t, "subscriber", heartbeat.Default())
	b.AwaitSubscribers(t, "orders.>", 1)
	within := brokertest.Within(testTimeout)
	o.begin(b, t)
	b.AwaitStale(t, within)
	o.end(b, t)
	b.AwaitReconnect(t, within)
	wantConnected(t, b, guard.Client(nc))
	wantConnected(t, b, sub)
}

// pausedSetup describes a server and its protected clients.
type pausedSetup struct {
	IsNATSServer bool
	TLS          uint16 // the version, or 0
	IsTLSFirst   bool
	HasProxy     bool // in place of the guard
	IsProcess    bool // the clients run in another process

	// Set by startServer.
	URL string
	CA  []byte
}

func (s pausedSetup) test(t *testing.T) {
	b := s.startServer(t)
	start := s.startClients
	if s.IsProcess {
		start = s.startProcess
	}
	beginWork := start(t)
	cfg := publisher.Config{Name: "publisher", TLS: s.trust(t), TLSFirst: s.IsTLSFirst}
	pub := testenv.MustGet[*publisher.Publisher](t)(publisher.Connect(t.Context(), b.URL(), cfg))
	defer pub.Close()
	b.AwaitSubscribers(t, "orders.>", 7)

	b.Crash(t)
	beginWork()
	for _, name := range []string{"idle", "flushing", "publishing", "publisher", "subscriber"} {
		b.AwaitStale(t, brokertest.By(name), brokertest.Within(testTimeout))
	}
	wantUnaware(t, b, "slow", time.Second/2)
	wantUnaware(t, b, "slow subscriber", time.Second/2)
	wantUnaware(t, b, "deaf", time.Second/2)
	b.Restart(t)
	b.AwaitReconnect(t, brokertest.Within(testTimeout))
}

func (s *pausedSetup) startServer(t *testing.T) (b *brokertest.Broker) {
	cfg := brokertest.Config{TLS: s.TLS != 0}
	if s.IsTLSFirst {
		cfg.Broker.TLS = &broker.TLS{HandshakeFirst: true}
	}
	if s.IsNATSServer {
		b = natstest.Start(t, natstest.Config{Config: cfg})
	} else {
		b = brokertest.Start(t, cfg)
	}
	s.URL = b.URL()
	if cfg.TLS {
		s.CA = b.CA().Raw
	}
	return b
}

func (s pausedSetup) trust(t *testing.T) *tls.Config {
	if s.TLS == 0 {
		return nil
	}
	trust := &tls.Config{RootCAs: x509.NewCertPool(), MaxVersion: s.TLS}
	trust.RootCAs.AddCert(testenv.MustGet[*x509.Certificate](t)(x509.ParseCertificate(s.CA)))
	return trust
}

// startClients connects seven subscribers. Three of them cannot notice a crash during the test.
func (s pausedSetup) startClients(t *testing.T) (beginWork func()) {
	var work sync.WaitGroup
	t.Cleanup(work.Wait)
	open := func(name string, o nats.Options) *nats.Conn {
		o.Name, o.MaxReconnect, o.ReconnectWait = name, -1, moment
		nc := testenv.MustGet[*nats.Conn](t)(o.Connect())
		t.Cleanup(nc.Close)
		subscribe(t, nc, "orders.>")
		return nc
	}
	plain := nats.GetDefaultOptions()
	plain.Url, plain.TLSConfig, plain.TLSHandshakeFirst = s.URL, s.trust(t), s.IsTLSFirst
	protect := withGuard
	if s.HasProxy {
		protect = withProxy
	}
	quick := protect(t, plain, heartbeat.Default())
	slowBeat := heartbeat.Config{Idle: time.Second, Interval: time.Second, Probes: 1000}
	slow := protect(t, plain, slowBeat)
	open("idle", quick())
	flushing := open("flushing", quick())
	publishing := open("publishing", quick())
	open("slow", slow())
	s.subscribe(t, "slow subscriber", slowBeat)
	s.subscribe(t, "subscriber", heartbeat.Default())
	plain.PingInterval, plain.MaxPingsOut = 300*time.Millisecond, 1<<20
	open("deaf", plain)
	return func() {
		work.Go(func() { _ = publishing.Publish("large", make([]byte, 1<<20)) }) // more than the test kit reads
		work.Go(func() {
			for ticks := time.Tick(100 * time.Millisecond); !flushing.IsClosed(); <-ticks {
				_ = flushing.FlushTimeout(50 * time.Millisecond)
			}
		})
	}
}

// subscribe connects Vigil's own subscriber directly to the server.
func (s pausedSetup) subscribe(t *testing.T, name string, beat heartbeat.Config) *subscriber.Subscriber {
	cfg := subscriber.Config{Name: name, Heartbeat: beat, PausedWait: time.Hour, TLS: s.trust(t), TLSFirst: s.IsTLSFirst}
	sub := testenv.MustGet[*subscriber.Subscriber](t)(subscriber.Connect(t.Context(), s.URL, cfg))
	t.Cleanup(func() { _ = sub.Close() })
	testenv.MustGet[*subscriber.Subscription](t)(sub.Subscribe("orders.>"))
	return sub
}

const setupEnv = "VIGIL_TEST_PAUSED_SETUP"

// startProcess runs TestProcessWithClients.
func (s pausedSetup) startProcess(t *testing.T) (beginWork func()) {
	cmd := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^TestProcessWithClients$")
	cmd.Env = append(os.Environ(), setupEnv+"="+string(testenv.MustGet[[]byte](t)(json.Marshal(s))))
	input := testenv.MustGet[io.WriteCloser](t)(cmd.StdinPipe())
	output := bufio.NewReader(testenv.MustGet[io.ReadCloser](t)(cmd.StdoutPipe()))
	testenv.Must(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Wait() }) // the end of the test kills it
	line, _ := output.ReadString('\n')
	if line != "ready\n" {
		rest, _ := io.ReadAll(output)
		t.Fatalf("the clients did not start: %s%s", line, rest)
	}
	return func() { fmt.Fprintln(input) }
}

// TestProcessWithClients begins the work at a line of its input, and ends with the input.
func TestProcessWithClients(t *testing.T) {
	setup := os.Getenv(setupEnv)
	if setup == "" {
		return
	}
	var s pausedSetup
	testenv.Must(t, json.Unmarshal([]byte(setup), &s))
	beginWork := s.startClients(t)
	fmt.Println("ready")
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		beginWork()
	}
}

// withGuard and withProxy return a function that makes the options for one protected client.
func withGuard(t *testing.T, plain nats.Options, beat heartbeat.Config) func() nats.Options {
	return func() nats.Options {
		o := plain
		testenv.Must(t, guard.Option(guard.Config{Heartbeat: beat, PausedWait: time.Hour})(&o))
		return o
	}
}

func withProxy(t *testing.T, plain nats.Options, beat heartbeat.Config) func() nats.Options {
	cfg := proxy.Config{
		Servers: plain.Url, TLS: plain.TLSConfig, TLSFirst: plain.TLSHandshakeFirst, Listen: "127.0.0.1:0",
		Heartbeat: beat, PausedWait: time.Hour, OnEvent: func(proxy.Event) {},
	}
	p := testenv.MustGet[*proxy.Proxy](t)(proxy.Listen(cfg))
	var serving sync.WaitGroup
	serving.Go(func() { _ = p.Serve(t.Context()) }) // ends with the test
	t.Cleanup(serving.Wait)
	plain.Url, plain.TLSConfig, plain.TLSHandshakeFirst = p.Addr().String(), nil, false
	return func() nats.Options { return plain }
}
