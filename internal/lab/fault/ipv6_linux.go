package fault

import (
	"net"
	"net/netip"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// AddIPv6 lets this process reach the host over IPv6, and returns the host's address. Call it again
// after Reboot. The host must not be behind a router. Without IPv6 in the kernel, the error is an
// *UnsupportedError.
func (h *Host) AddIPv6() (netip.Addr, error) {
	return hostAddr6(h.number), h.do("add IPv6", func() error {
		// The zero Handle is for the namespace of this process.
		if err := addIPv6(&netlink.Handle{}, clientLink, clientsHost, h.number); err != nil {
			return &UnsupportedError{"IPv6", err}
		}
		return withNetlink(h.ns, func(nl *netlink.Handle) error {
			return addIPv6(nl, hostLink, h.number, clientsHost)
		})
	})
}

// addIPv6 gives a link the address of the host own, and a neighbour entry for the host peer.
func addIPv6(nl *netlink.Handle, name string, own, peer int) error {
	link, err := nl.LinkByName(name)
	if err != nil {
		return err
	}
	prefix := &net.IPNet{IP: hostAddr6(own).AsSlice(), Mask: net.CIDRMask(64, 128)}
	if err := nl.AddrReplace(link, &netlink.Addr{IPNet: prefix, Flags: unix.IFA_F_NODAD}); err != nil {
		return err
	}
	return addNeighbour(nl, name, hostAddr6(peer), hostMAC(peer))
}

func hostAddr6(n int) netip.Addr { return netip.AddrFrom16([16]byte{0xfd, 0x77, 15: byte(n)}) }
