//go:build slow

package fault

import (
	"errors"
	"io"
	"net"
	"net/netip"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"vigil/internal/testenv"
)

// newRouted creates host n behind a router.
func newRouted(t *testing.T, s *Switch, n int) *Host {
	t.Helper()
	h, err := s.NewHostBehindRouter(n)
	if errors.Is(err, errors.ErrUnsupported) {
		testenv.NeedHosts(t, err)
	}
	do(t, err)
	return h
}

// pair connects from one host to another and returns both ends. nil stands for the clients' host.
func pair(t *testing.T, from, to *Host) (client, server *net.TCPConn) {
	t.Helper()
	ln, err := listenAt(to, func() (net.Listener, error) { return net.Listen("tcp4", ":0") })
	do(t, err)
	defer ln.Close()
	addr := hostAddr(clientsHost)
	if to != nil {
		addr = to.Addr()
	}
	target := netip.AddrPortFrom(addr, uint16(ln.Addr().(*net.TCPAddr).Port)).String()
	c, err := listenAt(from, func() (net.Conn, error) { return net.DialTimeout("tcp4", target, bound) })
	do(t, err)
	t.Cleanup(func() { c.Close() })
	s, err := ln.Accept()
	do(t, err)
	t.Cleanup(func() { s.Close() })
	return c.(*net.TCPConn), s.(*net.TCPConn)
}

// expectPassing checks that bytes pass both ways.
func expectPassing(t *testing.T, a, b net.Conn) {
	t.Helper()
	for _, way := range [][2]net.Conn{{a, b}, {b, a}} {
		_, err := io.WriteString(way[0], "hello")
		do(t, err)
		expectBytes(t, way[1], "hello")
	}
}

// expectDeaf checks that both ends are open, and that neither data nor acknowledgements pass
// between them.
func expectDeaf(t *testing.T, a, b *net.TCPConn) {
	t.Helper()
	for _, conn := range []*net.TCPConn{a, b} {
		_, err := io.WriteString(conn, "anybody?")
		do(t, err)
	}
	for _, conn := range []*net.TCPConn{a, b} {
		expectSilence(t, conn)
		if info := expectEstablished(t, conn); info.Unacked == 0 {
			t.Error("sent data was acknowledged")
		}
	}
}

// routes returns pairs of client and server hosts whose connections pass a router.
func routes(t *testing.T, s *Switch) map[string][2]*Host {
	routed, plain := newRouted(t, s, 2), newHost(t, s, 3)
	do(t, routed.AddARP(plain))
	return map[string][2]*Host{
		"client behind the router": {routed, plain},
		"broker behind the router": {nil, routed},
	}
}

func TestRouterTranslates(t *testing.T) {
	if ranInOwnNetwork(t) {
		return
	}
	s := needSwitch(t)
	for name, hosts := range routes(t, s) {
		t.Run(name, func(t *testing.T) {
			client, server := pair(t, hosts[0], hosts[1])
			expectPassing(t, client, server)
			routed, other := client, server
			if hosts[0] == nil {
				routed, other = server, client
			}
			if ip := routed.LocalAddr().(*net.TCPAddr).IP.String(); ip != innerAddr.String() {
				t.Errorf("the host behind the router has the address %s", ip)
			}
			if ip := other.RemoteAddr().(*net.TCPAddr).IP.String(); ip != hostAddr(2).String() {
				t.Errorf("others see it at %s", ip)
			}
		})
	}
}

func TestEvictedMappingIsDeafOnBothSides(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	s := needSwitch(t)
	for name, hosts := range routes(t, s) {
		t.Run(name, func(t *testing.T) {
			router := s.hosts[2].Router()
			client, server := pair(t, hosts[0], hosts[1])
			expectPassing(t, client, server)
			do(t, router.Evict())
			expectDeaf(t, client, server)
			fresh, its := pair(t, hosts[0], hosts[1])
			expectPassing(t, fresh, its)
			expectDeaf(t, client, server)
		})
	}
}

// An open connection with IP_RECVERR gets the error "host unreachable", and a dial fails at once.
func TestRejectedIsUnreachable(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	s := needSwitch(t)
	for name, hosts := range routes(t, s) {
		t.Run(name, func(t *testing.T) {
			router := s.hosts[2].Router()
			client, server := pair(t, hosts[0], hosts[1])
			expectPassing(t, client, server)
			dir := ToHost
			if hosts[0] != nil {
				dir = FromHost
			}
			do(t, router.Reject(dir))
			_, err := io.WriteString(client, "anybody?")
			do(t, err)
			err = awaitICMPError(t, client)
			if !errors.Is(err, syscall.EHOSTUNREACH) {
				t.Errorf("the connection got %v, want EHOSTUNREACH", err)
			}
			expectEstablished(t, client) // the error does not close the connection
			target := client.RemoteAddr().String()
			_, err = listenAt(hosts[0], func() (net.Conn, error) { return net.DialTimeout("tcp4", target, bound) })
			if !errors.Is(err, syscall.EHOSTUNREACH) {
				t.Errorf("a dial got %v, want EHOSTUNREACH", err)
			}
			do(t, router.Reject(0))
			expectBytes(t, server, "anybody?")
			expectPassing(t, client, server)
		})
	}
}

// awaitICMPError sets IP_RECVERR only while it waits. Each repeated segment causes another error, which would fail a later call.
func awaitICMPError(t *testing.T, conn *net.TCPConn) error {
	t.Helper()
	raw, err := conn.SyscallConn()
	do(t, err)
	do(t, raw.Control(func(fd uintptr) { do(t, unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_RECVERR, 1)) }))
	icmpErr := expectEnd(t, conn)
	do(t, raw.Control(func(fd uintptr) {
		do(t, unix.SetsockoptInt(int(fd), unix.SOL_IP, unix.IP_RECVERR, 0))
		_, err := unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_ERROR) // clears a pending error
		do(t, err)
	}))
	return icmpErr
}

// The router keeps its mappings when its host reboots. Drops and delays apply to the router's link.
func TestHostBehindRouterIsAHost(t *testing.T) {
	testenv.NeedAll(t)
	if ranInOwnNetwork(t) {
		return
	}
	s := needSwitch(t)
	h := newRouted(t, s, 2)
	conn, _ := pair(t, nil, h)
	do(t, h.Drop(Both))
	_, err := io.WriteString(conn, "anybody?")
	do(t, err)
	expectSilence(t, conn)
	do(t, h.Impair(Both, Impairment{Delay: 10 * time.Millisecond, Rate: 20e6}))
	do(t, h.Reboot())
	if err := expectEnd(t, conn); !errors.Is(err, syscall.ECONNRESET) {
		t.Errorf("after the reboot: %v, want ECONNRESET", err)
	}
	c := play("echo", ":4222")
	c.Host = h
	start(t, c)
	begin := time.Now()
	conn = dial(t, netip.AddrPortFrom(h.Addr(), 4222).String())
	expectEcho(t, conn, "hello")
	if took := time.Since(begin); took < 40*time.Millisecond {
		t.Errorf("a dial and an echo took %v on a link with a round trip of 20 ms", took)
	}
	do(t, h.Impair(Both, Impairment{}))

	// The host vanishes, and the router reports it.
	do(t, h.Router().Reject(Both))
	h.Kill()
	expectSilence(t, conn)
	do(t, h.Close())
	do(t, h.Close())
	_, resetErr := h.Reset(nil)
	for _, err := range []error{
		h.Router().Evict(), h.Router().Reject(Both),
		h.Impair(Both, Impairment{}), h.DropFlags(Both, FIN), resetErr,
	} {
		if !errors.Is(err, ErrClosed) {
			t.Errorf("after Close: %v", err)
		}
	}
	newRouted(t, s, 2) // its number is free again
	if _, err := s.NewHostBehindRouter(2); err == nil {
		t.Error("host 2 was created twice")
	}
}

// Hosts and sites can share a switch: each new site takes a free number.
func TestHostsBesideASite(t *testing.T) {
	if ranInOwnNetwork(t) {
		return
	}
	site := needSite(t, PacketsDropped)
	startAt(t, site)
	broker, err := site.Host()
	do(t, err)
	client := newRouted(t, broker.Switch(), 3)
	do(t, client.AddARP(broker))
	other := needSite(t, PacketsDropped)
	startAt(t, other)
	expectEcho(t, dial(t, other.Addr()), "hello")
	conn, err := listenAt(client, func() (net.Conn, error) { return net.DialTimeout("tcp4", site.Addr(), bound) })
	do(t, err)
	defer conn.Close()
	expectEcho(t, conn, "hello")
	do(t, client.Router().Evict())
	_, err = io.WriteString(conn, "anybody?")
	do(t, err)
	expectSilence(t, conn)
	expectEstablished(t, conn.(*net.TCPConn))
}
