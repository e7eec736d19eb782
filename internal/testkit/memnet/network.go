package memnet

import (
	"context"
	"net"
	"os"
	"strconv"
	"sync"
	"syscall"
	"time"
)

const (
	// defaultBuffer is the buffer size of each direction of a connection, in bytes. It is about the
	// initial size in a kernel.
	defaultBuffer = 64 << 10

	// maxBacklog is the maximum number of connections that wait for Accept. Further dials wait, as on
	// Linux, which drops their SYN. 128 was the limit of Linux for decades.
	maxBacklog = 128

	// The ports from firstEphemeral to maxPort are for clients, and for Listen with port 0.
	firstEphemeral = 49152
	maxPort        = 65535
)

// Network is a set of hosts that can reach each other, unless there is a fault. Create it with New. Its
// methods may be called concurrently.
type Network struct {
	mu sync.Mutex // guards the fields below, and all hosts, listeners and conns

	buffer   int              // buffer size of new connections
	lastPort int              // the last port that freeAddress has returned
	hosts    map[string]*host // by address, "host:port"
	changed  sync.Cond        // signals that a waiting dial may succeed now, or was canceled
}

// host is one address, such as "broker:4222", with its faults. It is guarded by Network.mu.
type host struct {
	address  string
	isClient bool      // created by a dial; removed with its connection
	listener *listener // nil if the host does not listen
	conns    map[*Conn]struct{}
	stats    Stats

	// The faults, see the package comment.
	cutTo, cutFrom bool // packets to or from this host are held back
	vanished       bool
	frozen         bool
	delay          time.Duration // added to each packet
}

// New returns a Network without hosts and faults.
func New() *Network {
	n := &Network{buffer: defaultBuffer, lastPort: firstEphemeral - 1, hosts: make(map[string]*host)}
	n.changed.L = &n.mu
	return n
}

// SetBuffer sets the buffer size of each direction of a connection, in bytes. The minimum is 1. It applies
// to connections that are dialed from now on.
func (n *Network) SetBuffer(bytes int) {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.buffer = max(1, bytes)
}

// Listen returns a listener for address, which is "host:port" with any host name. Port 0 means any free
// port. Listen returns EADDRINUSE if the address has a listener already. If the host at this address has
// vanished, Listen brings it back.
func (n *Network) Listen(address string) (net.Listener, error) {
	fail := func(err error) (net.Listener, error) {
		return nil, &net.OpError{Op: "listen", Net: "tcp", Addr: addr{n, address}, Err: err}
	}
	name, port, err := net.SplitHostPort(address)
	if err != nil {
		return fail(err)
	}
	n.mu.Lock()
	defer n.mu.Unlock()
	if port == "0" {
		address = n.freeAddress(name)
	}
	h := n.host(address)
	if h.listener != nil {
		return fail(os.NewSyscallError("bind", syscall.EADDRINUSE))
	}
	h.listener = newListener(n, h)
	if h.vanished {
		h.vanished = false
		h.deliverAll() // the host answers data of old connections with a reset
	}
	n.changed.Broadcast()
	return h.listener, nil
}

// DialContext connects to address like (*net.Dialer).DialContext. It returns ECONNREFUSED if the address
// has no listener. While the host is cut off or has vanished, or its backlog is full, DialContext waits
// until ctx is done.
// The network must be "tcp", "tcp4" or "tcp6".
func (n *Network) DialContext(ctx context.Context, network, address string) (net.Conn, error) {
	c, err := n.dial(ctx, network, address)
	if err != nil {
		return nil, &net.OpError{Op: "dial", Net: network, Addr: addr{n, address}, Err: err}
	}
	return c, nil
}

// dial implements DialContext. Its errors are not wrapped in a *net.OpError yet.
func (n *Network) dial(ctx context.Context, network, address string) (*Conn, error) {
	switch network {
	case "tcp", "tcp4", "tcp6":
	default:
		return nil, net.UnknownNetworkError(network)
	}
	if _, _, err := net.SplitHostPort(address); err != nil {
		return nil, err
	}
	stop := context.AfterFunc(ctx, n.wake)
	defer stop()

	n.mu.Lock()
	defer n.mu.Unlock()
	h := n.host(address)
	h.stats.Dials++
	var answer time.Time // when the answer to our SYN arrives; zero before the SYN was sent
	for {
		switch { // a case without a return waits until something changes
		case ctx.Err() != nil:
			return nil, ctx.Err()
		case h.vanished || h.cutTo || h.cutFrom:
			answer = time.Time{} // the SYN must be sent again
		case answer.IsZero() && h.delay > 0:
			answer = time.Now().Add(2 * h.delay)
			time.AfterFunc(2*h.delay, n.wake)
		case time.Now().Before(answer):
		case h.listener == nil:
			h.stats.Refused++
			return nil, os.NewSyscallError("connect", syscall.ECONNREFUSED)
		case len(h.listener.backlog) < maxBacklog:
			return n.connect(h), nil
		}
		n.changed.Wait()
	}
}

// connect creates a connection from a new client address to h. It adds the server's end to the backlog
// and returns the client's end.
func (n *Network) connect(h *host) *Conn {
	l := h.listener
	clientHost := n.host(n.freeAddress("client"))
	clientHost.isClient = true
	client, server := newPair(n, clientHost, h)
	h.stats.Conns++
	l.backlog = append(l.backlog, server)
	l.cond.Broadcast()
	return client
}

// host returns the host at an address. If there is none, it creates one.
func (n *Network) host(address string) *host {
	h := n.hosts[address]
	if h == nil {
		h = &host{address: address, conns: make(map[*Conn]struct{})}
		n.hosts[address] = h
	}
	return h
}

// freeAddress returns name with an unused port.
func (n *Network) freeAddress(name string) string {
	for {
		n.lastPort = firstEphemeral + (n.lastPort+1-firstEphemeral)%(maxPort+1-firstEphemeral)
		address := net.JoinHostPort(name, strconv.Itoa(n.lastPort))
		if n.hosts[address] == nil {
			return address
		}
	}
}

// wake makes waiting dials check whether they can continue. Timers and contexts call it.
func (n *Network) wake() {
	n.mu.Lock()
	defer n.mu.Unlock()
	n.changed.Broadcast()
}

// addr implements net.Addr. Addresses of different Networks are never equal.
type addr struct {
	net  *Network
	text string
}

func (addr) Network() string  { return "tcp" }
func (a addr) String() string { return a.text }
