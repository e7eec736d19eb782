package fault

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/google/nftables"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	// The names of network interfaces. The package comment shows them.
	clientLink = "vc"   // in the namespace of this process
	clientPort = "pc"   // the other end of clientLink, in the switch
	hostLink   = "eth0" // in a host's namespace
	bridgeName = "br0"  // in the switch
	loopback   = "lo"   // in every namespace

	netBits     = 24  // the network is 10.77.0.0/24
	maxHost     = 254 // the largest host number; 10.77.0.255 is the broadcast address
	clientsHost = 1   // the number of the clients' host

	addrGenOff     = 1                    // IN6_ADDR_GEN_MODE_NONE: no link-local IPv6 address
	namespacesText = "network namespaces" // the feature in an UnsupportedError
)

// errSwitchExists is returned if this process already has an open Switch.
var errSwitchExists = errors.New("fault: new switch: this process already has one; close it first")

// Switch connects virtual hosts, like an Ethernet switch. One of them is the clients' host, which is the
// network namespace of this process. The others run brokers, for example. The Switch is a bridge in its
// own namespace. The package comment shows the topology. The methods of Switch may be called
// concurrently.
type Switch struct {
	// Fixed after construction.
	ns     netns.NsHandle // closed by Close
	filter *filter        // the rules that drop packets

	mu     sync.Mutex    // held while hosts are created and closed, up to answerTimeout
	hosts  map[int]*Host // by number
	closed bool
}

// NewSwitch creates a switch and connects this process to it as 10.77.0.1. The process must have been
// started by RunIsolated. Otherwise the links would appear in the machine's own network. A process can
// have one switch at a time. If the process is not isolated, or the kernel lacks virtual links, bridges
// or nftables, the error is an *UnsupportedError with the reason.
func NewSwitch() (*Switch, error) {
	if err := IsolationError(); err != nil {
		return nil, err
	}
	if _, err := netlink.LinkByName(clientLink); err == nil {
		return nil, errSwitchExists
	}
	ns, err := newNamespace()
	if err != nil {
		return nil, &UnsupportedError{namespacesText, err}
	}
	s := &Switch{ns: ns, filter: newForwardFilter(ns, nftables.TableFamilyBridge), hosts: map[int]*Host{}}
	if err := s.build(); err != nil {
		s.Close()
		return nil, &UnsupportedError{namespacesText, err}
	}
	return s, nil
}

// build creates the bridge, the clients' link and the empty filter.
func (s *Switch) build() error {
	client, err := netns.Get()
	if err != nil {
		return fmt.Errorf("open own namespace: %w", err)
	}
	defer client.Close()
	err = withNetlink(s.ns, func(h *netlink.Handle) error {
		// With multicast snooping, the bridge would send packets of its own.
		bridge := &netlink.Bridge{LinkAttrs: attributes(bridgeName), MulticastSnooping: new(false)}
		if err := h.LinkAdd(bridge); err != nil {
			return fmt.Errorf("add bridge: %w", err)
		}
		_ = h.LinkSetIP6AddrGenMode(bridge, addrGenOff) // fails if there is no IPv6, which is also fine
		if err := h.LinkSetUp(bridge); err != nil {
			return fmt.Errorf("bridge up: %w", err)
		}
		return addLink(h, clientPort, clientLink, clientsHost, client)
	})
	if err != nil {
		return err
	}
	err = withNetlink(client, func(h *netlink.Handle) error { return configure(h, clientLink, hostAddr(clientsHost)) })
	if err != nil {
		return err
	}
	if err := waitUp(client, clientLink, s.ns, clientPort); err != nil {
		return err
	}
	return s.filter.create( // the rules only test whether the kernel supports them
		s.filter.rule("tried", dropVerdict(), onPort(clientPort, FromHost)),
		s.filter.rule("tried", dropVerdict(), onPort(clientPort, ToHost), tcpFlags(expr.CmpOpNeq, FIN|RST)),
	)
}

// NewHost creates host number n, with the address 10.77.0.n. n must be from 2 to 254. The host is
// reachable when NewHost returns.
func (s *Switch) NewHost(n int) (*Host, error) { return s.newHost(n, nil) }

// NewHostBehindRouter creates host number n behind a Router. The router has the address 10.77.0.n, and
// other hosts reach the new host at this address. The host's own address is 192.168.77.2, so a server on
// it must listen on all addresses. All methods of Host work; they affect the link between the router and
// the switch. If the kernel cannot translate addresses or track connections, the error is an
// *UnsupportedError.
func (s *Switch) NewHostBehindRouter(n int) (*Host, error) {
	r, err := newRouter()
	if err != nil {
		return nil, fmt.Errorf("fault: new host %d: %w", n, err)
	}
	if err := r.configure(); err != nil {
		r.close()
		return nil, &UnsupportedError{"a router", err}
	}
	h, err := s.newHost(n, r)
	if err != nil {
		r.close()
		return nil, err
	}
	return h, nil
}

// newHost creates host n. If r is not nil, the host is behind r, and closes r when it is closed.
func (s *Switch) newHost(n int, r *Router) (*Host, error) {
	if n < firstBrokerHost || n > maxHost {
		return nil, fmt.Errorf("fault: new host: number %d is not within %d to %d", n, firstBrokerHost, maxHost)
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil, ErrClosed
	}
	if s.hosts[n] != nil {
		return nil, fmt.Errorf("fault: new host: host %d already exists", n)
	}
	h := &Host{number: n, sw: s, router: r, ns: netns.None(), cable: newCable(s, n)}
	if err := h.create(); err != nil {
		h.destroy()
		h.cable.disconnect()
		return nil, fmt.Errorf("fault: new host %d: %w", n, err)
	}
	s.hosts[n] = h
	return h, nil
}

// hasHost reports whether there is a host number n.
func (s *Switch) hasHost(n int) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.hosts[n] != nil
}

// removeHost removes host n from the list.
func (s *Switch) removeHost(n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	delete(s.hosts, n)
}

// Close closes all hosts, which kills their processes, and deletes the switch and this process's
// link to it. Later calls do nothing.
func (s *Switch) Close() error {
	s.mu.Lock()
	if s.closed {
		s.mu.Unlock()
		return nil
	}
	s.closed = true
	hosts := make([]*Host, 0, len(s.hosts))
	for _, h := range s.hosts {
		hosts = append(hosts, h)
	}
	s.mu.Unlock()

	var errs []error
	for _, h := range hosts {
		errs = append(errs, h.Close())
	}
	// The clients' link is deleted now. The kernel deletes the namespace with the other links when
	// no process or socket uses it.
	if link, err := netlink.LinkByName(clientLink); err == nil {
		errs = append(errs, netlink.LinkDel(link))
	}
	errs = append(errs, s.ns.Close())
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("fault: close switch: %w", err)
	}
	return nil
}

// hostAddr returns the address of host n.
func hostAddr(n int) netip.Addr { return netip.AddrFrom4([4]byte{10, 77, 0, byte(n)}) }

// hostMAC returns the hardware address of host n, which stays the same after a reboot. The first byte 2
// means that the address is locally administered.
func hostMAC(n int) net.HardwareAddr { return net.HardwareAddr{0x02, 0x4d, 0, 0, 0, byte(n)} }

// portPrefix returns the common prefix of all interfaces in the switch that belong to host n.
func portPrefix(n int) string { return fmt.Sprintf("p%d-", n) }

// hostPort returns the switch's end of the link to host n. It is a port of the bridge, unless there is a
// relay.
func hostPort(n int) string { return portPrefix(n) + "host" }

// nearPort and farPort return the two ends of the additional link that a relay needs. The type relay
// shows them.
func nearPort(n int) string { return portPrefix(n) + "near" }
func farPort(n int) string  { return portPrefix(n) + "far" }

// attributes returns the attributes of a new link.
func attributes(name string) netlink.LinkAttrs {
	a := netlink.NewLinkAttrs()
	a.Name = name
	return a
}

// withNetlink runs f with a netlink handle for the links of ns.
func withNetlink(ns netns.NsHandle, f func(*netlink.Handle) error) error {
	var h *netlink.Handle
	err := inNamespace(ns, func() (err error) {
		h, err = netlink.NewHandle(unix.NETLINK_ROUTE)
		return err
	})
	if err != nil {
		return fmt.Errorf("open netlink: %w", err)
	}
	defer h.Close()
	return f(h)
}

// addLink creates a virtual link between the bridge and the namespace peerNS. The end in the switch gets the
// name port. The other end gets the name peer, and the hardware address of host n. h is a handle for the
// switch's namespace.
func addLink(h *netlink.Handle, port, peer string, n int, peerNS netns.NsHandle) error {
	bridge, err := h.LinkByName(bridgeName)
	if err != nil {
		return fmt.Errorf("find bridge: %w", err)
	}
	veth := netlink.NewVeth(attributes(port))
	veth.MasterIndex = bridge.Attrs().Index
	veth.PeerName = peer
	veth.PeerHardwareAddr = hostMAC(n)
	veth.PeerNamespace = netlink.NsFd(peerNS)
	if err := h.LinkAdd(veth); err != nil {
		return fmt.Errorf("add virtual link %s: %w", port, err)
	}
	_ = h.LinkSetIP6AddrGenMode(veth, addrGenOff) // fails if there is no IPv6, which is also fine
	if err := h.LinkSetUp(veth); err != nil {
		return fmt.Errorf("link %s up: %w", port, err)
	}
	return nil
}

// waitUp waits until both ends of a virtual link are up. The kernel needs some time for this, and drops
// packets until then.
func waitUp(ns1 netns.NsHandle, name1 string, ns2 netns.NsHandle, name2 string) error {
	deadline := time.Now().Add(answerTimeout)
	wait := func(ns netns.NsHandle, name string) error {
		return withNetlink(ns, func(h *netlink.Handle) error {
			for ; time.Now().Before(deadline); time.Sleep(upPollInterval) {
				link, err := h.LinkByName(name)
				if err != nil {
					return fmt.Errorf("find link %s: %w", name, err)
				}
				if link.Attrs().OperState == netlink.OperUp {
					return nil
				}
			}
			return fmt.Errorf("link %s is not up after %v", name, answerTimeout)
		})
	}
	return errors.Join(wait(ns1, name1), wait(ns2, name2))
}

// upPollInterval is the time between two checks of waitUp.
const upPollInterval = time.Millisecond

// configure gives a link an address and enables it.
func configure(h *netlink.Handle, name string, ip netip.Addr) error {
	link, err := h.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}
	_ = h.LinkSetIP6AddrGenMode(link, addrGenOff)
	addr := &netlink.Addr{IPNet: &net.IPNet{IP: ip.AsSlice(), Mask: net.CIDRMask(netBits, 32)}}
	if err := h.AddrAdd(link, addr); err != nil {
		return fmt.Errorf("address of %s: %w", name, err)
	}
	if err := h.LinkSetUp(link); err != nil {
		return fmt.Errorf("link %s up: %w", name, err)
	}
	return nil
}

// addNeighbour adds a permanent ARP entry to a link. So no packet waits for ARP, and a dial to a host
// whose packets are dropped gets no answer instead of the error "unreachable".
func addNeighbour(h *netlink.Handle, name string, ip netip.Addr, mac net.HardwareAddr) error {
	link, err := h.LinkByName(name)
	if err != nil {
		return fmt.Errorf("find link %s: %w", name, err)
	}
	err = h.NeighSet(&netlink.Neigh{
		LinkIndex:    link.Attrs().Index,
		State:        unix.NUD_PERMANENT,
		IP:           ip.AsSlice(),
		HardwareAddr: mac,
	})
	if err != nil {
		return fmt.Errorf("neighbour %s: %w", ip, err)
	}
	return nil
}

// loopbackUp enables the loopback interface.
func loopbackUp(h *netlink.Handle) error {
	lo, err := h.LinkByName(loopback)
	if err != nil {
		return fmt.Errorf("find loopback: %w", err)
	}
	if err := h.LinkSetUp(lo); err != nil {
		return fmt.Errorf("loopback up: %w", err)
	}
	return nil
}
