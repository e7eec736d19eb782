//go:build slow

package statuspage_test

import (
	"bufio"
	"cmp"
	"context"
	"crypto/tls"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/http/httputil"
	"net/url"
	"os/exec"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	natsjs "github.com/nats-io/nats.go/jetstream"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
	"vigil/internal/testenv/commands"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testenv/rawconn"
)

type serverKind string

const (
	vigilBroker serverKind = "broker"
	natsServer  serverKind = "nats-server" // its page is that of vigil doctor --serve
)

// settings are those of a server. The zero value of a field is the server's default.
type settings struct {
	host         string // for clients; 127.0.0.1 by default
	pingInterval time.Duration
	pingMax      int
	maxPending   int
	maxDisk      int64
	tls          *tls.Config
	password     string // of the user ann
	// hasUsers adds ann, who is the default user, and admin of the system account. It also maps quotes.old to prices.
	hasUsers bool

	// Only for the broker.
	diskReserve int64
	leafPort    *broker.LeafPort
	leafRemotes []broker.LeafRemote
}

// system is a server with its status page.
type system struct {
	t       *testing.T
	browser *browser
	kind    serverKind

	// Set by start.
	url, page   string
	monitorPort int
	stop        func()
}

const maxControlLine = 32 << 10 // for very long names

// start starts the server. After stop, it starts another one for the same page.
func (s *system) start(with settings) {
	s.t.Helper()
	if s.monitorPort == 0 {
		s.monitorPort = testenv.Port(s.t)
	}
	monitor := fmt.Sprint("http://127.0.0.1:", s.monitorPort)
	if s.kind == vigilBroker {
		s.startBroker(with)
		s.page = monitor
		return
	}
	s.startNATSServer(with)
	if s.page == "" {
		s.startDoctor("--monitor", monitor)
	}
}

func (s *system) startBroker(with settings) {
	s.t.Helper()
	config := broker.Config{
		Host: cmp.Or(with.host, "127.0.0.1"), Port: broker.RandomPort, MonitorPort: s.monitorPort, MaxControlLine: maxControlLine, AuthTimeout: testenv.Patience,
		PingInterval: with.pingInterval, PingMax: with.pingMax, MaxPending: with.maxPending, LeafPort: with.leafPort, LeafRemotes: with.leafRemotes,
		Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: s.t.TempDir(), MaxDisk: with.maxDisk, DiskReserve: with.diskReserve})},
	}
	if with.tls != nil {
		config.TLS = &broker.TLS{Config: with.tls, Timeout: testenv.Patience}
	}
	if with.password != "" {
		config.Users = []broker.User{{Name: "ann", Proof: broker.Password(with.password)}}
	}
	if with.hasUsers {
		config.NoAuthUser, config.Users = "ann", []broker.User{
			{Name: "ann", Proof: broker.Password("ann"), Permissions: &broker.Permissions{Subscribe: broker.Subjects{Deny: []string{"secret.>"}}}},
			{Name: "admin", Proof: broker.Password("admin"), Account: broker.DefaultSystemAccount},
		}
		mapping := broker.Mapping{Subject: "quotes.old", To: []broker.MappedTo{{Subject: "prices", Percent: 100}}}
		config.Accounts = []broker.Account{{Name: broker.GlobalAccount, Rules: &broker.AccountRules{Mappings: []broker.Mapping{mapping}}}}
	}
	b := testenv.MustGet[*broker.Broker](s.t)(broker.Start(config))
	s.url, s.stop = b.URL(), func() { _ = b.Shutdown(context.Background()) }
	s.t.Cleanup(s.stop)
}

func (s *system) startNATSServer(with settings) {
	s.t.Helper()
	options := server.Options{
		Host: cmp.Or(with.host, "127.0.0.1"), HTTPHost: "127.0.0.1", HTTPPort: s.monitorPort, MaxControlLine: maxControlLine, AuthTimeout: testenv.Patience.Seconds(),
		PingInterval: with.pingInterval, MaxPingsOut: with.pingMax, MaxPending: int64(with.maxPending),
		JetStream: true, StoreDir: s.t.TempDir(), JetStreamMaxStore: with.maxDisk, JetStreamMaxMemory: 64 << 20,
		TLSConfig: with.tls, TLSTimeout: testenv.Patience.Seconds(),
	}
	if with.maxDisk == 0 {
		options.JetStreamMaxStore = 1 << 30
	}
	if with.password != "" {
		options.Username, options.Password = "ann", with.password
	}
	if with.hasUsers {
		system := server.NewAccount("SYS")
		options.Accounts, options.SystemAccount = []*server.Account{system}, system.Name
		options.NoAuthUser, options.Users = "ann", []*server.User{
			{Username: "ann", Password: "ann", Permissions: &server.Permissions{Subscribe: &server.SubjectPermission{Deny: []string{"secret.>"}}}},
			{Username: "admin", Password: "admin", Account: system},
		}
	}
	n := natsserver.Start(s.t, options)
	if with.hasUsers {
		testenv.Must(s.t, n.GlobalAccount().AddMapping("quotes.old", "prices"))
	}
	s.url, s.stop = n.ClientURL(), func() { natsserver.Stop(n) }
}

// patient are flags with which the doctor does not take a busy machine for a silent server.
var patient = []string{"--timeout", testenv.Patience.String(), "--within", testenv.Patience.String()}

// startDoctor starts vigil doctor --serve, for servers that always answer or refuse.
func (s *system) startDoctor(flags ...string) {
	s.t.Helper()
	s.startDoctorWithDefaults(slices.Concat(patient, flags)...)
}

func (s *system) startDoctorWithDefaults(flags ...string) {
	s.t.Helper()
	doctor := exec.CommandContext(s.t.Context(), commands.Path(s.t, "vigil"), append([]string{"doctor", "--serve", "127.0.0.1:0"}, flags...)...)
	out, err := doctor.StdoutPipe()
	testenv.Must(s.t, err)
	testenv.Must(s.t, doctor.Start())
	s.t.Cleanup(func() { _ = doctor.Wait() }) // an error, because the end of the test kills it
	s.page = strings.TrimSpace(testenv.MustGet[string](s.t)(bufio.NewReader(out).ReadString('\n')))
}

func (s *system) open() *tab {
	s.t.Helper()
	return s.browser.open(s.t, s.page)
}

// openBehindProxy opens the page at a reverse proxy, which serves it below the path /vigil, and delays each answer.
func (s *system) openBehindProxy(delay time.Duration) *tab {
	s.t.Helper()
	proxy := httputil.NewSingleHostReverseProxy(testenv.MustGet[*url.URL](s.t)(url.Parse(s.page)))
	proxy.Transport = &http.Transport{DisableKeepAlives: true}
	front := httptest.NewServer(http.StripPrefix("/vigil", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, ".json") {
			time.Sleep(delay) // the time on the network
		}
		proxy.ServeHTTP(w, r)
	})))
	s.t.Cleanup(front.Close)
	return s.browser.open(s.t, front.URL+"/vigil")
}

// connect connects a client that has subscribed to the subjects.
func (s *system) connect(name string, subjects ...string) *nats.Conn {
	s.t.Helper()
	nc := testenv.MustGet[*nats.Conn](s.t)(natsclient.Connect(s.url, nats.Name(name)))
	s.t.Cleanup(nc.Close)
	for _, subject := range subjects {
		_, err := nc.Subscribe(subject, func(*nats.Msg) {})
		testenv.Must(s.t, err)
	}
	testenv.Must(s.t, nc.FlushTimeout(testenv.Patience))
	return nc
}

// connectVisitor connects a subscriber whose Close always sends a FIN. An ordinary Close sends a reset if a PING is
// still unread, and the page then reports a broken connection. nats-server's first PING comes after 2 s, like a refresh.
func (s *system) connectVisitor(name, subject string) *nats.Conn {
	s.t.Helper()
	nc := testenv.MustGet[*nats.Conn](s.t)(natsclient.Connect(s.url, nats.Name(name), nats.SetCustomDialer(halfClosingDialer{s.t})))
	s.t.Cleanup(nc.Close)
	testenv.MustGet[*nats.Subscription](s.t)(nc.SubscribeSync(subject))
	testenv.Must(s.t, nc.FlushTimeout(testenv.Patience))
	return nc
}

// halfClosingDialer makes connections whose sockets stay open for reading until the end of the test.
type halfClosingDialer struct{ t *testing.T }

func (d halfClosingDialer) Dial(network, address string) (net.Conn, error) {
	conn, err := net.Dial(network, address)
	if err != nil {
		return nil, err
	}
	d.t.Cleanup(func() { _ = conn.Close() })
	return halfClosingConn{conn.(*net.TCPConn)}, nil
}

type halfClosingConn struct{ *net.TCPConn }

func (c halfClosingConn) Close() error { return c.CloseWrite() }

// connectFrozen connects a subscriber that then reads nothing, and so answers no PING.
func (s *system) connectFrozen(name, subject string) {
	s.t.Helper()
	rawconn.Dial(s.t, s.url).Exchange(s.t, fmt.Sprintf("CONNECT {\"name\":%q,\"verbose\":false}\r\nSUB %s 1\r\nPING\r\n", name, subject), "PONG")
}

func (s *system) connectWorkers(n int) {
	s.t.Helper()
	for i := range n {
		s.connect(fmt.Sprint("worker-", i), "orders.*")
	}
}

// streams is a client of the server's streams.
type streams struct {
	t  *testing.T
	js natsjs.JetStream
}

func (s *system) streams() streams { return s.streamsOf("shop") }

func (s *system) streamsOf(program string) streams {
	s.t.Helper()
	return streams{s.t, testenv.MustGet[natsjs.JetStream](s.t)(natsjs.New(s.connect(program), natsjs.WithDefaultTimeout(testenv.Patience)))}
}

// add creates a stream, and stores messages with the stream's name as their subject.
func (s streams) add(config natsjs.StreamConfig, messages int) {
	s.t.Helper()
	config.Storage = natsjs.MemoryStorage
	_, err := s.js.CreateStream(s.t.Context(), config)
	testenv.Must(s.t, err)
	for range messages {
		_, err := s.js.Publish(s.t.Context(), config.Name, []byte("order"))
		testenv.Must(s.t, err)
	}
}

// addConsumer creates a consumer, and fetches messages without acknowledging them.
func (s streams) addConsumer(stream string, config natsjs.ConsumerConfig, fetch int) {
	s.t.Helper()
	config.AckWait = cmp.Or(config.AckWait, time.Hour)
	consumer := testenv.MustGet[natsjs.Consumer](s.t)(s.js.CreateConsumer(s.t.Context(), stream, config))
	for range fetch {
		_, err := consumer.Next(natsjs.FetchMaxWait(testenv.Patience))
		testenv.Must(s.t, err)
	}
}
