package silence_test

import (
	"context"
	"fmt"
	"net"
	"runtime"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/memnet"
)

// memory is a network for virtual time. It has no backoff: data arrives as soon as a cut has ended.
type memory struct {
	*memnet.Network
	t           *testing.T
	hasBalancer bool
	machines    int

	mu       sync.Mutex
	unrouted string                // the address to which dials fail at once; guarded by mu
	dialed   map[string][]net.Conn // by the server's address; guarded by mu
}

func newMemory(t *testing.T, s scene) *memory {
	return &memory{Network: memnet.New(), t: t, hasBalancer: s.path == balancer, dialed: make(map[string][]net.Conn)}
}

// emptyPools keeps nats.go's pooled timers out of another bubble. A pool is empty after two garbage collections.
func emptyPools() {
	runtime.GC()
	runtime.GC()
}

func (n *memory) kind() networkKind { return inMemory }

func (n *memory) listen() net.Listener { return n.listenAt("127.0.0.1:0") }

func (n *memory) listenAt(address string) net.Listener {
	return testenv.MustGet[net.Listener](n.t)(n.Listen(address))
}

// dialTimeout is that of nats.go, and of the relays.
const dialTimeout = 2 * time.Second

func (n *memory) dial(address string) (net.Conn, error) { return n.Dial("tcp", address) }

func (n *memory) Dial(network, address string) (net.Conn, error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTimeout)
	defer cancel()
	return n.DialContext(ctx, network, address)
}

func (n *memory) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	n.mu.Lock()
	lacksRoute := address == n.unrouted
	n.mu.Unlock()
	if lacksRoute {
		return nil, &net.OpError{Op: "dial", Net: network, Err: syscall.EHOSTUNREACH}
	}
	nc, err := n.Network.DialContext(ctx, network, address)
	if err == nil {
		n.mu.Lock()
		defer n.mu.Unlock()
		n.dialed[address] = append(n.dialed[address], nc)
	}
	return nc, err
}

func (n *memory) setUnrouted(address string) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.unrouted = address
}

// eachClientOf calls f with the address of the client's end of each connection to a server.
func (n *memory) eachClientOf(address string, f func(address string)) {
	n.mu.Lock()
	defer n.mu.Unlock()
	for _, nc := range n.dialed[address] {
		f(nc.LocalAddr().String())
	}
}

type memoryMachine struct {
	*memory
	public, ofServer string // equal without a balancer
	server           *server.Server
}

func (n *memory) newMachine() machine {
	n.machines++
	m := &memoryMachine{memory: n, public: fmt.Sprintf("10.0.0.%d:4222", n.machines)}
	m.ofServer = m.public
	if n.hasBalancer {
		m.ofServer = fmt.Sprintf("10.0.1.%d:4222", n.machines)
	}
	return m
}

func (m *memoryMachine) address() string { return m.public }

func (m *memoryMachine) start(settings serverSettings) {
	o := testenv.MustGet[*server.Options](m.t)(settings.options())
	o.DontListen = true
	s := testenv.MustGet[*server.Server](m.t)(natsserver.Run(o))
	m.server = s
	m.t.Cleanup(func() { natsserver.Stop(s) })
	serve(m.t, m.listenAt(m.ofServer), s.InProcessConn, func(to net.Conn) { to.Close() })
	if m.hasBalancer {
		relay(m.t, m.listenAt(m.public), func() (net.Conn, error) { return m.dial(m.ofServer) })
	}
}

// dialLocally needs buffers, which the server's own connections in memory lack: both ends of TLS may write at once.
func (m *memoryMachine) dialLocally() (net.Conn, error) {
	l := m.listen()
	serve(m.t, l, m.server.InProcessConn, func(to net.Conn) { to.Close() })
	return m.dial(l.Addr().String())
}

// hang stops only the server's sockets. Its timers continue, so a hang must end before its PINGs close a connection.
func (m *memoryMachine) hang() { m.Freeze(m.ofServer) }
func (m *memoryMachine) thaw() { m.Thaw(m.ofServer) }
func (m *memoryMachine) cut()  { m.Cut(m.public) }

func (m *memoryMachine) heal() {
	m.Heal(m.public)
	m.eachClientOf(m.public, m.Heal)
}

func (m *memoryMachine) healForNewConnections() {
	m.eachClientOf(m.public, m.Cut)
	m.Heal(m.public)
}

func (m *memoryMachine) removeRoute()  { m.cut(); m.setUnrouted(m.public) }
func (m *memoryMachine) restoreRoute() { m.setUnrouted(""); m.heal() }

func (m *memoryMachine) powerOff() {
	m.Vanish(m.public)
	m.Vanish(m.ofServer)
	natsserver.Stop(m.server)
}

func (m *memoryMachine) powerOn() {} // memnet brings the machine back with its listener
