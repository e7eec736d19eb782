//go:build slow

package takeback_test

import (
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
)

// congestionControls decide how much a socket sends after a cut, and how much waits in the kernel.
var congestionControls = []string{"bbr", "cubic"}

// setCongestionControl adds a route in the test's namespace, so that new connections to host use the named algorithm. A client
// without capabilities may be unable to choose it itself. The test is skipped if the kernel lacks the algorithm.
func setCongestionControl(t *testing.T, host netip.Addr, name string) {
	found, err := netlink.RouteGet(host.AsSlice())
	testenv.Must(t, err)
	route := &netlink.Route{Dst: netlink.NewIPNet(host.AsSlice()), LinkIndex: found[0].LinkIndex, Scope: netlink.SCOPE_LINK, Congctl: name}
	err = netlink.RouteAdd(route)
	if errors.Is(err, unix.EINVAL) {
		t.Skipf("UNSUPPORTED: the kernel lacks the congestion control %s: %v", name, err)
	}
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, netlink.RouteDel(route)) })
}

// checkCongestionControl returns an error if a new connection to addr does not use the named algorithm.
func checkCongestionControl(addr, want string) error {
	conn, err := net.DialTimeout("tcp", addr, testenv.Patience)
	if err != nil {
		return err
	}
	defer conn.Close()
	raw, err := conn.(*net.TCPConn).SyscallConn()
	if err != nil {
		return err
	}
	var name string
	controlErr := raw.Control(func(fd uintptr) {
		name, err = unix.GetsockoptString(int(fd), unix.IPPROTO_TCP, unix.TCP_CONGESTION)
	})
	if name != want {
		return errors.Join(fmt.Errorf("congestion control %q, want %s", name, want), err, controlErr)
	}
	return nil
}
