package embedded

import (
	"crypto/tls"
	"crypto/x509"

	"vigil/broker"
	"vigil/internal/testkit/pki"
)

// NewCertificate creates a certificate for localhost. It returns the certificate of the authority that
// signed it, which clients must trust, and the configuration of a server that uses it.
func NewCertificate() (*x509.Certificate, *tls.Config, error) {
	ca, err := pki.NewCA()
	if err != nil {
		return nil, nil, err
	}
	config, err := ca.Server("localhost", "127.0.0.1", "::1")
	return ca.Cert, config, err
}

// WithCertificate returns a copy of t with the certificates of cfg in place of its own. t may be nil. If
// t.Timeout is 0, it is set to 10 s: the broker's default may be too short if many tests run at the same
// time.
func WithCertificate(t *broker.TLS, cfg *tls.Config) *broker.TLS {
	var own broker.TLS
	if t != nil {
		own = *t
	}
	if own.Config != nil {
		clone := own.Config.Clone()
		clone.Certificates, clone.GetCertificate, clone.GetConfigForClient = cfg.Certificates, nil, nil
		cfg = clone
	}
	own.Config = cfg
	if own.Timeout == 0 {
		own.Timeout = handshakeTimeout
	}
	return &own
}
