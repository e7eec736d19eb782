package liveness

import (
	"net"
	"net/netip"
)

// NewPath returns the Path of a connection that was just dialled. Without the kernel's data, the Path is empty: no
// server looks paused then, so a proxy makes no difference.
func NewPath(nc net.Conn, a *Activity) Path {
	tcp := TCPInfo(nc, a)
	if !tcp.Known {
		return Path{}
	}
	p := Path{ConnectRTT: tcp.RTT}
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
