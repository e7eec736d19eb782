package broker

import (
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"

	"vigil/internal/base/errno"
)

// monitorListener returns the listener for monitoring, or nil if cfg has no port for it.
func monitorListener(cfg Config) (net.Listener, error) {
	if cfg.MonitorPort == 0 {
		return nil, nil
	}
	port := max(cfg.MonitorPort, 0) // RandomPort is -1, but the system expects 0 for any free port
	l, err := net.Listen("tcp", net.JoinHostPort(cfg.MonitorHost, strconv.Itoa(port)))
	if errno.IsInUse(err) {
		return nil, fmt.Errorf("broker: listen for monitoring: %w; choose another port, or %d for any free one", err, RandomPort)
	}
	if err != nil {
		return nil, fmt.Errorf("broker: listen for monitoring: %w", err)
	}
	return l, nil
}

// monitorTLS returns the TLS configuration for a new monitoring connection: that of the clients' port,
// but without client certificates and without ALPN. It is called for each connection, because a reload
// may change the broker's certificate.
func (b *Broker) monitorTLS(*tls.ClientHelloInfo) (*tls.Config, error) {
	t := b.cfg().TLS
	if t == nil {
		return nil, errors.New("a reload of the configuration has switched TLS off")
	}
	cfg := t.Config.Clone()
	cfg.ClientAuth, cfg.NextProtos = tls.NoClientCert, nil
	return cfg, nil
}
