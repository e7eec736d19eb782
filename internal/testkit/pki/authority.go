package pki

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"path/filepath"
)

// tb has the methods of testing.TB that are needed here. Package pki does not import testing, because
// pki is also linked into the command vigil test-broker.
type tb interface {
	Helper()
	Fatal(args ...any)
	TempDir() string
}

// Authority is a [CA] for a test. Its methods return no errors: they end the test if they fail.
type Authority struct {
	t  tb
	ca *CA
}

// New creates a CA for a test.
func New(t tb) *Authority {
	t.Helper()
	ca, err := NewCA()
	a := &Authority{t, ca}
	a.must(err)
	return a
}

// Intermediate creates an intermediate CA. Its certificate is signed by a.
func (a *Authority) Intermediate() *Authority {
	a.t.Helper()
	ca, err := a.ca.Intermediate()
	a.must(err)
	return &Authority{a.t, ca}
}

// Pool returns a pool that holds only this CA.
func (a *Authority) Pool() *x509.CertPool {
	pool := x509.NewCertPool()
	pool.AddCert(a.ca.Cert)
	return pool
}

// Issue creates a certificate; see [CA.Issue].
func (a *Authority) Issue(names ...string) tls.Certificate {
	a.t.Helper()
	cert, err := a.ca.Issue(names...)
	a.must(err)
	return cert
}

// Server returns the configuration of a server; see [CA.Server].
func (a *Authority) Server(names ...string) *tls.Config {
	a.t.Helper()
	config, err := a.ca.Server(names...)
	a.must(err)
	return config
}

// Client returns the configuration of a client that trusts the CA.
func (a *Authority) Client() *tls.Config { return &tls.Config{RootCAs: a.Pool()} }

// WriteCA writes the CA's certificate to a file and returns its path.
func (a *Authority) WriteCA() string {
	a.t.Helper()
	return a.write("ca.pem", CertificatePEM(a.ca.Cert.Raw))
}

// Write writes a certificate and its key to files and returns their paths.
func (a *Authority) Write(cert tls.Certificate) (certFile, keyFile string) {
	a.t.Helper()
	chain, key, err := PEM(cert)
	a.must(err)
	return a.write("cert.pem", chain), a.write("key.pem", key)
}

func (a *Authority) write(name string, text []byte) (path string) {
	path = filepath.Join(a.t.TempDir(), name)
	a.must(os.WriteFile(path, text, 0o600))
	return path
}

// must ends the test if err is not nil.
func (a *Authority) must(err error) {
	a.t.Helper()
	if err != nil {
		a.t.Fatal(err)
	}
}
