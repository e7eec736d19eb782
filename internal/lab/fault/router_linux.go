package fault

import (
	"fmt"
	"net"
	"net/netip"
	"os"
	"sync"

	"github.com/google/nftables"
	"github.com/google/nftables/binaryutil"
	"github.com/google/nftables/expr"
	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"
	"golang.org/x/sys/unix"
)

const (
	outerLink = hostLink // the router's interface to the switch
	innerLink = "eth1"   // the router's interface to its host
	// unreachableCode is the code "host unreachable" of the ICMP message "destination unreachable"
	// (RFC 792).
	unreachableCode = 1

	forwardFile = "/proc/sys/net/ipv4/ip_forward" // "1" enables forwarding
)

// The addresses at both ends of the link between a router and its host. They are the same for every
// router, because each one has its own network.
var (
	routerAddr = netip.AddrFrom4([4]byte{192, 168, 77, 1})
	innerAddr  = netip.AddrFrom4([4]byte{192, 168, 77, 2}) // of the host
	routerMAC  = net.HardwareAddr{0x02, 0x4e, 0, 0, 0, 1}
	innerMAC   = net.HardwareAddr{0x02, 0x4e, 0, 0, 0, 2}
)

// Router connects a host with the switch and translates addresses (NAT). Packets from the host get the
// router's address, and packets to the router's address are sent to the host. The router has a mapping
// for each connection. It silently drops packets without a mapping, except those that open a connection.
// Home routers and the load balancers of clouds do the same. A reboot of the host does not change the
// router. The methods of Router may be called concurrently.
type Router struct {
	// Fixed after construction.
	ns     netns.NsHandle // closed by close
	filter *filter

	mu     sync.Mutex // held during changes
	closed bool       // guarded by mu
}

// newRouter creates a router without links.
func newRouter() (*Router, error) {
	ns, err := newNamespace()
	if err != nil {
		return nil, err
	}
	return &Router{ns: ns, filter: newForwardFilter(ns, nftables.TableFamilyIPv4)}, nil
}

// configure enables forwarding and address translation.
func (r *Router) configure() error {
	if err := inNamespace(r.ns, func() error { return os.WriteFile(forwardFile, []byte("1"), 0) }); err != nil {
		return fmt.Errorf("forward packets: %w", err)
	}
	if err := r.filter.create(r.reject(ToHost)); err != nil { // the rule only tests whether the kernel supports it
		return fmt.Errorf("filter: %w", err)
	}
	// Drop packets without a mapping, except those that open a connection. If a packet has no mapping, the
	// kernel treats it as invalid, or as the first one of a new connection. A first packet must have SYN.
	_, err := r.filter.replace("unmapped",
		r.filter.rule("unmapped", dropVerdict(), connectionState(expr.CtStateBitINVALID)),
		r.filter.rule("unmapped", dropVerdict(), connectionState(expr.CtStateBitNEW), tcpFlags(expr.CmpOpEq, SYN)),
	)
	if err != nil {
		return fmt.Errorf("connection tracking: %w", err)
	}
	if err := r.translate(); err != nil {
		return fmt.Errorf("address translation: %w", err)
	}
	return nil
}

// translate adds the rules that translate addresses.
func (r *Router) translate() error {
	c, err := r.filter.conn()
	if err != nil {
		return err
	}
	// in changes the destination of packets to the host, and out changes the source of packets from the host.
	in := c.AddChain(&nftables.Chain{
		Name: "in", Table: r.filter.table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPrerouting, Priority: nftables.ChainPriorityNATDest,
	})
	out := c.AddChain(&nftables.Chain{
		Name: "out", Table: r.filter.table, Type: nftables.ChainTypeNAT,
		Hooknum: nftables.ChainHookPostrouting, Priority: nftables.ChainPriorityNATSource,
	})
	c.AddRule(&nftables.Rule{Table: r.filter.table, Chain: in, Exprs: append(
		onPort(outerLink, FromHost), // packets that arrive from the switch
		&expr.Immediate{Register: unix.NFT_REG_1, Data: innerAddr.AsSlice()},
		&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: unix.NFT_REG_1},
	)})
	c.AddRule(&nftables.Rule{Table: r.filter.table, Chain: out, Exprs: append(
		onPort(outerLink, ToHost), // packets that leave to the switch
		&expr.Masq{},              // the new source is the router's own address
	)})
	return c.Flush()
}

// HideClients makes the host see the router's private address in place of those of new clients, as with the NAT of a container.
func (r *Router) HideClients() error {
	return r.do("hide clients", func() error {
		c, err := r.filter.conn()
		if err != nil {
			return err
		}
		out := &nftables.Chain{Name: "out", Table: r.filter.table}
		c.AddRule(&nftables.Rule{Table: r.filter.table, Chain: out, Exprs: append(onPort(innerLink, ToHost), &expr.Masq{})})
		return c.Flush()
	})
}

// Redirect sends new connections to this port of the host, as a NAT does that balances between servers. Existing
// connections keep their port.
func (r *Router) Redirect(port uint16) error {
	return r.do("redirect connections", func() error {
		c, err := r.filter.conn()
		if err != nil {
			return err
		}
		in := &nftables.Chain{Name: "in", Table: r.filter.table}
		c.InsertRule(&nftables.Rule{Table: r.filter.table, Chain: in, Exprs: append(
			onPort(outerLink, FromHost),
			&expr.Immediate{Register: unix.NFT_REG_1, Data: innerAddr.AsSlice()},
			&expr.Immediate{Register: unix.NFT_REG_2, Data: binaryutil.BigEndian.PutUint16(port)},
			&expr.NAT{Type: expr.NATTypeDestNAT, Family: unix.NFPROTO_IPV4, RegAddrMin: unix.NFT_REG_1, RegProtoMin: unix.NFT_REG_2},
		)})
		return c.Flush()
	})
}

// connectHost creates the link between the router and the namespace of its host, with addresses and
// routes.
func (r *Router) connectHost(host netns.NsHandle) error {
	inner := netlink.NewVeth(attributes(innerLink))
	inner.HardwareAddr = routerMAC
	inner.PeerName = hostLink
	inner.PeerHardwareAddr = innerMAC
	inner.PeerNamespace = netlink.NsFd(host)
	err := withNetlink(r.ns, func(nl *netlink.Handle) error {
		if err := nl.LinkAdd(inner); err != nil {
			return fmt.Errorf("add virtual link %s: %w", innerLink, err)
		}
		if err := configure(nl, innerLink, routerAddr); err != nil {
			return err
		}
		return addNeighbour(nl, innerLink, innerAddr, innerMAC)
	})
	if err != nil {
		return err
	}
	err = withNetlink(host, func(nl *netlink.Handle) error {
		if err := loopbackUp(nl); err != nil {
			return err
		}
		if err := configure(nl, hostLink, innerAddr); err != nil {
			return err
		}
		if err := addNeighbour(nl, hostLink, routerAddr, routerMAC); err != nil {
			return err
		}
		if err := nl.RouteAdd(&netlink.Route{Gw: routerAddr.AsSlice()}); err != nil {
			return fmt.Errorf("route to the router: %w", err)
		}
		return nil
	})
	if err != nil {
		return err
	}
	return waitUp(r.ns, innerLink, host, hostLink)
}

// disconnectHost deletes the link to the host.
func (r *Router) disconnectHost() error { return deleteLink(r.ns, innerLink) }

// close closes the router's namespace. Delete its links first.
func (r *Router) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	return r.ns.Close()
}

// do calls change while it holds mu. operation is the beginning of the error text if change fails, such
// as "reject packets".
func (r *Router) do(operation string, change func() error) error {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return ErrClosed
	}
	if err := change(); err != nil {
		return fmt.Errorf("fault: %s: %w", operation, err)
	}
	return nil
}

// Evict deletes all mappings. Existing connections stay open at both ends, but no data passes any more.
// New connections work.
func (r *Router) Evict() error {
	return r.do("evict mappings", func() error {
		var nl *netlink.Handle
		err := inNamespace(r.ns, func() (err error) {
			nl, err = netlink.NewHandle(unix.NETLINK_NETFILTER)
			return err
		})
		if err != nil {
			return fmt.Errorf("open netlink: %w", err)
		}
		defer nl.Close()
		return nl.ConntrackTableFlush(netlink.ConntrackTable)
	})
}

// Reject makes the router drop packets in direction dir, and answer them with ICMP "host unreachable". A
// call replaces the earlier one, and Reject(0) ends the fault. After the first few answers, the kernel
// sends only one per second to each address.
//
// To simulate a host that has vanished behind a router that reports this, call Reject(Both) and then
// Host.Kill. So no FIN passes.
func (r *Router) Reject(dir Direction) error {
	return r.do("reject packets", func() error {
		var rules []*nftables.Rule
		for _, direction := range dir.split() {
			rules = append(rules, r.reject(direction))
		}
		_, err := r.filter.replace("reject", rules...)
		return err
	})
}

// reject returns the rule for one direction.
func (r *Router) reject(direction Direction) *nftables.Rule {
	verdict := &expr.Reject{Type: unix.NFT_REJECT_ICMP_UNREACH, Code: unreachableCode}
	return r.filter.rule("reject", verdict, onPort(innerLink, direction))
}

// connectionState matches packets of connections that are in one of the states.
func connectionState(bits uint32) []expr.Any {
	return []expr.Any{
		&expr.Ct{Key: expr.CtKeySTATE, Register: unix.NFT_REG_1},
		&expr.Bitwise{
			SourceRegister: unix.NFT_REG_1, DestRegister: unix.NFT_REG_1, Len: 4,
			Mask: binaryutil.NativeEndian.PutUint32(bits), Xor: make([]byte, 4),
		},
		&expr.Cmp{Op: expr.CmpOpNeq, Register: unix.NFT_REG_1, Data: make([]byte, 4)},
	}
}
