//go:build slow

package scenarios_test

import (
	"net"
	"net/netip"
	"testing"

	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
	"vigil/internal/testkit/faultproxy"
)

// silent makes an address that does not answer SYNs, like a host that is down: a socket filter drops all packets.
func silent(t *testing.T, at netip.AddrPort) {
	t.Helper()
	testenv.NeedPrivilege(t, faultproxy.CheckDropPackets())
	lc := net.ListenConfig{}
	lc.SetMultipathTCP(false) // its sockets do not support filters
	l, err := lc.Listen(t.Context(), "tcp", at.String())
	testenv.Must(t, err)
	t.Cleanup(func() { l.Close() })
	raw, err := l.(*net.TCPListener).SyscallConn()
	testenv.Must(t, err)
	drop := []unix.SockFilter{{Code: unix.BPF_RET | unix.BPF_K}} // accept 0 bytes of each packet
	failed := raw.Control(func(fd uintptr) {
		err = unix.SetsockoptSockFprog(int(fd), unix.SOL_SOCKET, unix.SO_ATTACH_FILTER, &unix.SockFprog{Len: 1, Filter: &drop[0]})
	})
	testenv.Must(t, failed)
	testenv.Must(t, err)
}
