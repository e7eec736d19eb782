package brokercmd

import (
	"net"
	"strconv"
)

// portsFile is the content of the ports file, in nats-server's format.
type portsFile struct {
	NATS       []string `json:"nats,omitempty"`
	Monitoring []string `json:"monitoring,omitempty"`
	WebSocket  []string `json:"websocket,omitempty"`
}

// ports returns the URLs of the listeners. During a reload, config may differ from s.config.
func (s *service) ports(config *brokerConfig) portsFile {
	ports := portsFile{NATS: listenerURLs(config.clientScheme(), s.Addr())}
	if addr := s.MonitorAddr(); addr != nil {
		ports.Monitoring = listenerURLs(config.monitorScheme(), addr)
	}
	if s.websocket != nil {
		ports.WebSocket = listenerURLs(config.websocketScheme(), s.websocket.Addr())
	}
	return ports
}

func (c *brokerConfig) clientScheme() string {
	if c.TLS != nil && !c.TLS.AllowPlain {
		return "tls"
	}
	return "nats"
}

func (c *brokerConfig) monitorScheme() string {
	if c.MonitorTLS {
		return "https"
	}
	return "http"
}

// websocketScheme needs a configuration with WebSocket.
func (c *brokerConfig) websocketScheme() string {
	if c.websocket.TLS != nil {
		return "wss"
	}
	return "ws"
}

// listenerURLs returns the URLs of a listener. If it listens on all interfaces, there is one for
// each address of the machine.
func listenerURLs(scheme string, addr net.Addr) []string {
	tcp, ok := addr.(*net.TCPAddr)
	if !ok {
		return []string{scheme + "://" + addr.String()}
	}
	ips := []net.IP{tcp.IP}
	if tcp.IP.IsUnspecified() {
		if local, err := net.InterfaceAddrs(); err == nil {
			ips = nil
			for _, a := range local {
				if n, ok := a.(*net.IPNet); ok {
					ips = append(ips, n.IP)
				}
			}
		}
	}
	var list []string
	for _, ip := range ips {
		list = append(list, scheme+"://"+net.JoinHostPort(ip.String(), strconv.Itoa(tcp.Port)))
	}
	return list
}
