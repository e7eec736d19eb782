package broker

import (
	"cmp"
	"net"
	"runtime"
	"strconv"

	"vigil/broker/internal/service"
	"vigil/internal/wire"
)

// newInfo returns the INFO fields that are the same for all clients.
func (b *Broker) newInfo() wire.InfoLine {
	id := newServerID()
	info := wire.InfoLine{
		ServerID:       id,
		ServerName:     cmp.Or(b.cfg().Name, id),
		Version:        Version,
		Proto:          1,
		APILevel:       service.APILevel,
		Go:             runtime.Version(),
		Host:           b.cfg().Host,
		Port:           b.cfg().Port,
		ReportsSilence: true, // see "Silence reports" in package wire
	}
	if r := b.streams(); r != nil {
		info.JetStream, info.Domain = true, r.StreamDomain()
	}
	if host, port, err := net.SplitHostPort(b.listener.Addr().String()); err == nil {
		info.Host = host
		info.Port, _ = strconv.Atoi(port)
	}
	return info
}

// infoFor returns the INFO for a client.
func (b *Broker) infoFor(c *client) *wire.InfoLine {
	info := b.info // a copy
	s := b.settings.Load()
	info.Headers = !s.NoHeaders
	info.MaxPayload, info.ConnectURLs = int64(s.MaxPayload), s.ConnectURLs
	if host, text, err := net.SplitHostPort(s.Advertise); err == nil {
		info.Host = host
		if port, _ := strconv.Atoi(text); port != 0 {
			info.Port = port
		}
	}
	if len(s.LeafRemotes) > 0 { // as in nats-server; clients then expect that a stream may be on another server
		info.Cluster = info.ServerName
	}
	s.addLoginInfo(&info, c)
	if c.connType == TypeWebSocket {
		info.ConnectURLs = nil // these addresses do not accept WebSocket
	}
	info.ClientID = c.ID
	info.ClientIP, _ = c.address()
	if b.lameDuck.Load() {
		info.LameDuck = true
		info.ConnectURLs = b.otherConnectURLs()
	}
	return &info
}

// infoAfterPong returns the second INFO for a client. The broker sends it after its first PONG to
// that client. This INFO also describes the client's account.
func (b *Broker) infoAfterPong(c *client) *wire.InfoLine {
	info := b.infoFor(c)
	info.ConnectInfo = true
	id := c.identity.Load()
	info.RemoteAccount, info.MaxPayload = id.account.name, int64(id.maxPayload)
	info.IsSystemAccount = id.account.name == b.cfg().SystemAccount
	return info
}
