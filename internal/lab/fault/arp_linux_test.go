//go:build slow

package fault

import (
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// After AddARP, two hosts have permanent ARP entries for each other, until one is rebooted or closed.
func TestAddARP(t *testing.T) {
	if ranInOwnNetwork(t) {
		return
	}
	s := needSwitch(t)
	a, b := newHost(t, s, 2), newHost(t, s, 3)
	if hasNeighbour(t, a, 3) || hasNeighbour(t, b, 2) {
		t.Fatal("the hosts have ARP entries before AddARP")
	}
	do(t, a.AddARP(b))
	if !hasNeighbour(t, a, 3) || !hasNeighbour(t, b, 2) {
		t.Error("the hosts have no ARP entries after AddARP")
	}
	do(t, a.Reboot())
	if hasNeighbour(t, a, 3) {
		t.Error("a rebooted host still has the ARP entry")
	}
	do(t, b.Close())
	if a.AddARP(b) == nil {
		t.Error("AddARP with a closed host returns no error")
	}
}

// hasNeighbour reports whether h has a permanent ARP entry for host n.
func hasNeighbour(t *testing.T, h *Host, n int) (known bool) {
	t.Helper()
	do(t, withNetlink(h.ns, func(nl *netlink.Handle) error {
		link, err := nl.LinkByName(hostLink)
		if err != nil {
			return err
		}
		list, err := nl.NeighList(link.Attrs().Index, unix.AF_INET)
		for _, e := range list {
			if e.IP.String() == hostAddr(n).String() && e.State&unix.NUD_PERMANENT != 0 {
				known = e.HardwareAddr.String() == hostMAC(n).String()
			}
		}
		return err
	}))
	return known
}
