package lab

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/nats-io/nats.go"

	"vigil/internal/testkit/pki"
)

// Security is the path of a directory with the certificates for a broker that requires a login and TLS. "" is for brokers
// that require neither.
type Security string

// securityEnv is the environment variable with which the processes of brokers and clients get the directory.
const securityEnv = "VIGIL_LAB_PASS"

// The host name in the certificate, and the login of the only user.
const (
	certHost      = "broker.lab"
	loginUser     = "lab"
	loginPassword = "numbers"
)

// The files in the directory of a Security.
const (
	caFile   = "authority.pem"
	certFile = "certificate.pem"
	keyFile  = "key.pem"
)

// NewSecurity makes certificates in a directory.
func NewSecurity(dir string) (Security, error) {
	ca, err := pki.NewCA()
	if err != nil {
		return "", fmt.Errorf("lab: certificates: %w", err)
	}
	cert, err := ca.Issue(certHost)
	if err != nil {
		return "", fmt.Errorf("lab: certificates: %w", err)
	}
	chain, key, err := pki.PEM(cert)
	if err != nil {
		return "", fmt.Errorf("lab: certificates: %w", err)
	}
	p := Security(dir)
	if err := errors.Join(os.WriteFile(p.file(caFile), pki.CertificatePEM(ca.Cert.Raw), 0o600),
		os.WriteFile(p.file(certFile), chain, 0o600), os.WriteFile(p.file(keyFile), key, 0o600)); err != nil {
		return "", fmt.Errorf("lab: certificates: %w", err)
	}
	return p, nil
}

// SecurityFromEnv returns the Security in the environment of this process.
func SecurityFromEnv() Security { return Security(os.Getenv(securityEnv)) }

// Env returns the environment variables that pass p to another process.
func (p Security) Env() []string {
	if p == "" {
		return nil
	}
	return []string{securityEnv + "=" + string(p)}
}

func (p Security) file(name string) string { return filepath.Join(string(p), name) }

// URL turns server addresses into URLs for clients. In addrs and in the result, commas separate the servers.
func (p Security) URL(addrs string) string {
	prefix := "nats://"
	if p != "" {
		prefix = "tls://" + loginUser + ":" + loginPassword + "@"
	}
	return prefix + strings.ReplaceAll(addrs, ",", ","+prefix)
}

// ClientTLS returns the TLS configuration of clients, or nil if the broker does not require TLS.
func (p Security) ClientTLS() (*tls.Config, error) {
	if p == "" {
		return nil, nil
	}
	text, err := os.ReadFile(p.file(caFile))
	if err != nil {
		return nil, fmt.Errorf("lab: certificates: %w", err)
	}
	roots := x509.NewCertPool()
	if !roots.AppendCertsFromPEM(text) {
		return nil, fmt.Errorf("lab: certificates: %s has none", p.file(caFile))
	}
	return &tls.Config{RootCAs: roots, ServerName: certHost, MinVersion: tls.VersionTLS12}, nil
}

// NATSOptions returns the options that nats.go needs in addition to [Security.URL].
func (p Security) NATSOptions() ([]nats.Option, error) {
	config, err := p.ClientTLS()
	if config == nil {
		return nil, err
	}
	return []nats.Option{nats.Secure(config)}, nil
}

// serverTLS returns the TLS configuration of the broker.
func (p Security) serverTLS() (*tls.Config, error) {
	cert, err := tls.LoadX509KeyPair(p.file(certFile), p.file(keyFile))
	if err != nil {
		return nil, fmt.Errorf("lab: certificates: %w", err)
	}
	return &tls.Config{Certificates: []tls.Certificate{cert}, MinVersion: tls.VersionTLS12}, nil
}

// securedSuffix is the end of the names of brokers that require a login and TLS.
const securedSuffix = "-tls"

// Secured returns the name of the same broker with a login and TLS. The routes of a cluster have neither.
func Secured(broker string) string { return broker + securedSuffix }

// Plain splits the name of a broker, such as "vigil-tls": name is "vigil", and secured is true because the broker requires
// a login and TLS.
func Plain(broker string) (name string, secured bool) {
	return strings.CutSuffix(broker, securedSuffix)
}
