package broker

import (
	"crypto/tls"
	"crypto/x509"
	"net"
	"time"
)

// allTLS returns the TLS settings of all ports and remotes. Some of them may be nil.
func allTLS(cfg *Config, listeners []net.Listener) (all []*tls.Config) {
	if cfg.TLS != nil {
		all = append(all, cfg.TLS.Config)
	}
	if p := cfg.LeafPort; p != nil && p.TLS != nil {
		all = append(all, p.TLS.Config)
	}
	for _, remote := range cfg.LeafRemotes {
		all = append(all, remote.TLS)
	}
	for _, l := range listeners {
		if secure, ok := l.(interface{ TLSConfig() *tls.Config }); ok { // as in package websocket
			all = append(all, secure.TLSConfig())
		}
	}
	return all
}

// firstExpiry returns the earliest end of the certificates, or zero. It cannot see those that a callback returns.
func firstExpiry(configs ...*tls.Config) (first time.Time) {
	for _, cfg := range configs {
		if cfg == nil {
			continue
		}
		for _, pair := range cfg.Certificates {
			if len(pair.Certificate) == 0 {
				continue
			}
			cert, err := x509.ParseCertificate(pair.Certificate[0]) // Leaf can be nil
			if err == nil && (first.IsZero() || cert.NotAfter.Before(first)) {
				first = cert.NotAfter
			}
		}
	}
	return first
}
