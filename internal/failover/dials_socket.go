package failover

import (
	"context"
	"errors"
	"net"
)

// DialPeer opens another TCP connection to the peer of old. It binds to the local address of old. So if a program's dialer
// has a network of its own, the dial fails, and sends no packet.
func DialPeer(ctx context.Context, old net.Conn) (net.Conn, error) {
	local, _ := old.LocalAddr().(*net.TCPAddr)
	peer, _ := old.RemoteAddr().(*net.TCPAddr)
	if local == nil || peer == nil {
		return nil, errors.ErrUnsupported
	}
	d := net.Dialer{LocalAddr: &net.TCPAddr{IP: local.IP, Zone: local.Zone}}
	return d.DialContext(ctx, "tcp", peer.String())
}
