package liveness

import (
	"net"
	"net/netip"
)

// NewPath returns the Path of a connection that was just dialled.
func NewPath(nc net.Conn, a *Activity) Path {
	p := Path{ConnectRTT: TCPInfo(nc, a).RTT}
	if peer, ok := nc.RemoteAddr().(*net.TCPAddr); ok && peer != nil {
		p.PeerIsLoopback, p.PeerPort = peer.IP.IsLoopback(), peer.Port
	}
	return p
}

// AddInfo records the fields port and client_ip of the server's INFO. It ignores a field that is missing.
func (p *Path) AddInfo(port int, clientIP string) {
	if port > 0 {
		p.ServerPort = port
	}
	if ip, err := netip.ParseAddr(clientIP); err == nil {
		p.ClientIsRemote = !ip.IsLoopback()
	}
}
