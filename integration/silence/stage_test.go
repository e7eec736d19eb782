package silence_test

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"net"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

type networkKind int

const (
	anyNetwork networkKind = iota
	inMemory
	onHosts
)

// tick returns the pace of the programs. With many more messages, nats-server would close them all as slow consumers.
func (k networkKind) tick() time.Duration {
	if k == inMemory {
		return second
	}
	return second / 4
}

// slack returns by how much a cell may be later than its twin. In real time, that includes a busy machine.
func (k networkKind) slack() time.Duration {
	if k == inMemory {
		return 4 * second
	}
	return 9 * second
}

// network has the machines of a scene, in memory or as hosts.
type network interface {
	kind() networkKind
	newMachine() machine
	// listen and dial open the sockets of the clients' machine.
	listen() net.Listener
	dial(address string) (net.Conn, error)
}

// machine runs a nats-server. A balancer on it listens at address, and the server at another one.
type machine interface {
	address() string
	start(serverSettings)
	// dialLocally reaches the server without the network.
	dialLocally() (net.Conn, error)

	hang()
	thaw()
	cut()
	heal()
	removeRoute() // the clients' machine has no route to this one, which also sends it nothing
	restoreRoute()
	powerOff()
	powerOn() // without a server
}

// serverSettings has the differences from nats-server's defaults.
type serverSettings struct {
	Pings            time.Duration
	Cluster          string // only a name: the stage replaces the route with a peer at each server
	Certificate, Key []byte // in PEM; nil without TLS
}

func (s serverSettings) options() (*server.Options, error) {
	o := &server.Options{PingInterval: s.Pings, Cluster: server.ClusterOpts{Name: s.Cluster}}
	if s.Certificate == nil {
		return o, nil
	}
	certificate, err := tls.X509KeyPair(s.Certificate, s.Key)
	o.TLSConfig = &tls.Config{Certificates: []tls.Certificate{certificate}}
	return o, err
}

// stage runs a scene.
type stage struct {
	// Fixed before the first tick.
	t          *testing.T
	kind       networkKind
	machine    // the clients' first one, which has the fault
	standby    machine
	settings   serverSettings
	tls        *tls.Config // of the clients
	cells      map[string]*cell
	start, end time.Time // of the fault

	mu    sync.Mutex
	peers []*nats.Conn // the other party, once on the machine of each server; guarded by mu
}

const (
	// settle lets nats-server's first PING pass. And the clients get quick PONGs: those of the busy start can look like a proxy.
	settle    = 4 * second
	warmUp    = 2 * second  // the programs run before the fault
	afterward = 35 * second // the programs continue until TCP's next attempt is over
)

// play runs all cells of a scene, and returns their records.
func play(t *testing.T, s scene, n network) (records []record) {
	var cells []*cell
	for _, p := range programs {
		for _, client := range append([]*client{plain}, vigilsClients...) {
			cells = append(cells, &cell{program: p, client: client})
		}
	}
	st := newStage(t, s, n, cells...)
	st.run(s.fault, cells)
	for _, c := range cells {
		records = append(records, recordOf(c))
	}
	st.release()
	return records
}

// newStage starts the server, and connects the cells.
func newStage(t *testing.T, s scene, n network, cells ...*cell) *stage {
	st := &stage{t: t, kind: n.kind(), machine: n.newMachine(), cells: make(map[string]*cell)}
	st.settings.Pings = s.fault.serverPings
	urls := []string{st.address()}
	if s.path == sidecar {
		l := n.listen()
		relay(t, l, func() (net.Conn, error) { return n.dial(st.address()) })
		urls[0] = l.Addr().String()
	}
	cluster := s.fault.cluster
	if cluster != noCluster {
		st.standby, st.settings.Cluster = n.newMachine(), "c"
	}
	if cluster == lateStandby || cluster == ownAddresses {
		urls = append(urls, st.standby.address())
	}
	if s.hasTLS {
		st.secure(urls)
	}
	for i, c := range cells {
		c.id, c.stage = fmt.Sprint(i), st
		st.cells[c.id] = c
	}
	st.startServer(st.machine)
	t.Cleanup(st.release)
	for _, c := range cells {
		cfg := settings{urls: strings.Join(urls, ","), tls: st.tls, onEvent: c.events.Add, subject: toProgram + c.id}
		cfg.network, _ = n.(*memory)
		if c.program.subscribes != nil {
			cfg.handle = c.handle
		}
		c.session = c.client.connect(t, cfg)
	}
	if cluster == ownAddresses || cluster == oneAddress {
		st.startStandby()
		t.Cleanup(st.release) // before the standby stops
	}
	if cluster == oneAddress {
		st.machine.(kernelFaults).redirectTo(st.standby)
	}
	return st
}

// release ends the clients. That must precede the stop of their server: nats.go holds its lock during a login, which stops
// virtual time.
func (st *stage) release() {
	for _, c := range st.cells {
		if c.session.release != nil {
			c.session.release()
		}
	}
}

// run makes the fault while the programs tick, and waits for their last messages.
func (st *stage) run(f *outage, cells []*cell) {
	start := time.Now().Add(settle + warmUp)
	st.start, st.end = start, start.Add(f.length())
	var running sync.WaitGroup
	defer running.Wait()
	for _, c := range cells {
		running.Go(func() {
			defer c.openCalls.Wait()
			for at, last := -warmUp, f.length()+afterward; at <= last; at += st.kind.tick() {
				time.Sleep(time.Until(start.Add(at + st.kind.tick()/2))) // between the steps of the fault
				c.program.tick(c, moment{at, at - f.length(), at == last})
			}
			testenv.PollFor(st.kind.slack(), func() bool { return c.prices.hasLast() && c.orders.hasLast() })
		})
	}
	for _, s := range f.steps {
		time.Sleep(time.Until(start.Add(s.at))) // the length of a fault is the subject
		s.do(st)
	}
}

// secure makes a certificate for the addresses, and for the peer's loopback address.
func (st *stage) secure(addresses []string) {
	ca := testenv.MustGet[*pki.CA](st.t)(pki.NewCA())
	names := []string{"127.0.0.1"}
	for _, a := range addresses {
		host, _, _ := net.SplitHostPort(a)
		names = append(names, host)
	}
	certificate := testenv.MustGet[tls.Certificate](st.t)(ca.Issue(slices.Compact(names)...))
	var err error
	st.settings.Certificate, st.settings.Key, err = pki.PEM(certificate)
	testenv.Must(st.t, err)
	st.tls = &tls.Config{RootCAs: x509.NewCertPool()}
	st.tls.RootCAs.AddCert(ca.Cert)
}

type localDialer struct{ machine }

func (d localDialer) Dial(_, _ string) (net.Conn, error) { return d.dialLocally() }

// startServer starts a server and its peer. The clients can reach it only afterwards, so that each order finds a subscriber.
func (st *stage) startServer(m machine) {
	m.cut()
	defer m.heal()
	m.start(st.settings)
	options := []nats.Option{nats.SetCustomDialer(localDialer{m}), nats.NoReconnect(), nats.Timeout(testenv.Patience), nats.PingInterval(time.Hour)}
	if st.tls != nil {
		options = append(options, nats.Secure(st.tls))
	}
	peer := testenv.MustGet[*nats.Conn](st.t)(nats.Connect("127.0.0.1", options...))
	st.t.Cleanup(peer.Close)
	_, err := peer.Subscribe(fromProgram+"*", func(m *nats.Msg) {
		if len(m.Data) > 0 { // otherwise the server says that a job has no responder
			st.cells[strings.TrimPrefix(m.Subject, fromProgram)].orders.arrive(m.Data)
		}
	})
	testenv.Must(st.t, err)
	_, err = peer.Subscribe(callSubject, func(m *nats.Msg) { _ = m.Respond(m.Data) }) // the caller counts a failure
	testenv.Must(st.t, err)
	testenv.Must(st.t, peer.FlushTimeout(testenv.Patience))
	st.mu.Lock()
	defer st.mu.Unlock()
	st.peers = append(st.peers, peer)
}

// publish sends a message at each server that runs. While none does, each client misses the message.
func (st *stage) publish(subject, reply string, data []byte) {
	st.mu.Lock()
	peers := st.peers
	st.mu.Unlock()
	for _, peer := range peers {
		_ = peer.PublishMsg(&nats.Msg{Subject: subject, Reply: reply, Data: data})
	}
}

func (st *stage) powerOn() {
	st.machine.powerOn()
	st.startServer(st.machine)
}

func (st *stage) startStandby() { st.startServer(st.standby) }
func (st *stage) cutStandby()   { st.standby.cut() }
func (st *stage) healStandby()  { st.standby.heal() }

// These faults exist on one kind of network.

func (st *stage) healForNewConnections() { st.machine.(*memoryMachine).healForNewConnections() }
func (st *stage) forgetConnections()     { st.machine.(kernelFaults).forgetConnections() }
func (st *stage) changeAddress()         { st.machine.(kernelFaults).changeAddress() }

type kernelFaults interface {
	forgetConnections() // by the NAT in front of the machine
	changeAddress()     // of the clients' machine, as when it joins another network
	redirectTo(machine) // the balancer or NAT sends new connections to that machine's server
}
