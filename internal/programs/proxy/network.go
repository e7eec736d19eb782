package proxy

import (
	"context"
	"net"
	"net/netip"
)

// network opens the proxy's connections. Tests in virtual time have one in memory.
type network interface {
	Listen(address string) (net.Listener, error)
	DialContext(ctx context.Context, network, address string) (net.Conn, error)
}

// tcpNetwork is the network of the operating system.
type tcpNetwork struct{ net.Dialer }

func (*tcpNetwork) Listen(address string) (net.Listener, error) { return net.Listen("tcp", address) }

// addrPortOf returns the zero value if a has no IP address.
func addrPortOf(a net.Addr) netip.AddrPort {
	parsed, _ := netip.ParseAddrPort(a.String())
	return parsed
}

func ipOf(a net.Addr) netip.Addr { return addrPortOf(a).Addr() }
