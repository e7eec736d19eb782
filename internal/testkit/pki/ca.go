// Package pki creates certificates for tests, and for brokers that tests start. They are valid from 50 years
// ago to 50 years from now. So they also work in testing/synctest, whose clock starts in the year 2000.
package pki

import (
	"crypto/ecdsa"
	"crypto/elliptic"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/pem"
	"net"
	"time"
)

// life is how long certificates are valid, both before and after now.
const life = 50 * 365 * 24 * time.Hour

// CA is a certificate authority.
type CA struct {
	Cert  *x509.Certificate
	key   *ecdsa.PrivateKey
	chain [][]byte // the certificates from this CA up to the root, without the root
}

// NewCA creates a root CA.
func NewCA() (*CA, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	template := authority("a CA for tests")
	root := &CA{Cert: template, key: key} // sign reads the issuer from Cert: the root is its own issuer
	_, root.Cert, err = root.sign(template, key)
	return root, err
}

// Intermediate creates an intermediate CA. Its certificate is signed by a.
func (a *CA) Intermediate() (*CA, error) {
	key, err := newKey()
	if err != nil {
		return nil, err
	}
	der, cert, err := a.sign(authority("an intermediate CA for tests"), key)
	return &CA{Cert: cert, key: key, chain: append([][]byte{der}, a.chain...)}, err
}

// Issue creates a certificate for servers or clients with these names or IP addresses. The first name
// is also the common name.
func (a *CA) Issue(names ...string) (tls.Certificate, error) {
	key, err := newKey()
	if err != nil {
		return tls.Certificate{}, err
	}
	template := template(names[0])
	template.KeyUsage = x509.KeyUsageDigitalSignature
	template.ExtKeyUsage = []x509.ExtKeyUsage{x509.ExtKeyUsageServerAuth, x509.ExtKeyUsageClientAuth}
	for _, name := range names {
		if ip := net.ParseIP(name); ip != nil {
			template.IPAddresses = append(template.IPAddresses, ip)
		} else {
			template.DNSNames = append(template.DNSNames, name)
		}
	}
	der, _, err := a.sign(template, key)
	return tls.Certificate{Certificate: append([][]byte{der}, a.chain...), PrivateKey: key}, err
}

// Server returns the configuration of a server with a certificate for these names.
func (a *CA) Server(names ...string) (*tls.Config, error) {
	cert, err := a.Issue(names...)
	return &tls.Config{Certificates: []tls.Certificate{cert}}, err
}

// PEM returns a certificate, without its chain, and its key in PEM.
func PEM(cert tls.Certificate) (certificate, key []byte, err error) {
	der, err := x509.MarshalPKCS8PrivateKey(cert.PrivateKey)
	return CertificatePEM(cert.Certificate[0]), pem.EncodeToMemory(&pem.Block{Type: "PRIVATE KEY", Bytes: der}), err
}

// CertificatePEM returns a certificate in PEM.
func CertificatePEM(der []byte) []byte {
	return pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: der})
}

// sign creates a certificate for key from the template, and signs it with the CA's own key.
func (a *CA) sign(template *x509.Certificate, key *ecdsa.PrivateKey) (der []byte, cert *x509.Certificate, err error) {
	if der, err = x509.CreateCertificate(rand.Reader, template, a.Cert, &key.PublicKey, a.key); err != nil {
		return nil, nil, err
	}
	cert, err = x509.ParseCertificate(der)
	return der, cert, err
}

func newKey() (*ecdsa.PrivateKey, error) { return ecdsa.GenerateKey(elliptic.P256(), rand.Reader) }

// authority returns the template for the certificate of a CA.
func authority(name string) *x509.Certificate {
	t := template(name)
	t.IsCA, t.BasicConstraintsValid, t.KeyUsage = true, true, x509.KeyUsageCertSign
	return t
}

// template returns a template with the common name and the validity.
func template(name string) *x509.Certificate {
	now := time.Now()
	return &x509.Certificate{Subject: pkix.Name{CommonName: name}, NotBefore: now.Add(-life), NotAfter: now.Add(life)}
}
