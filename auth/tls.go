package auth

import (
	"bytes"
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"unicode"
)

// TLSFiles are the files for [TLS], in PEM or DER. All fields may be empty.
type TLSFiles struct {
	CAs       []string // the only trusted CAs; if empty, those of the system
	Cert, Key string   // the client's certificate and its key, both or neither
}

// TLS returns the Config.TLS of a subscriber or publisher that uses these files:
//
//	cfg.TLS, err = auth.TLS(auth.TLSFiles{CAs: []string{"/etc/app/ca.pem"}})
//
// It returns an error if a file cannot be used now. Later each new connection reads the files
// again, so you can renew certificates while the program runs.
//
// You may set other fields of the result. But if files has CAs, do not change VerifyConnection and
// InsecureSkipVerify: TLS has set these two fields to verify the broker's certificate.
func TLS(files TLSFiles) (*tls.Config, error) {
	// crypto/tls itself would read the CAs only once. So VerifyConnection verifies the certificate
	// instead, with the same rules and errors.
	cfg := new(tls.Config)
	if (files.Cert == "") != (files.Key == "") {
		return nil, errors.New("auth: TLS: a client certificate needs two files, Cert and Key")
	}
	if files.Cert != "" {
		if _, err := readCertificate(files.Cert, files.Key); err != nil {
			return nil, fmt.Errorf("auth: TLS: %w", err)
		}
		cfg.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) {
			return readCertificate(files.Cert, files.Key)
		}
	}
	if len(files.CAs) > 0 {
		if _, err := readCAs(files.CAs); err != nil {
			return nil, fmt.Errorf("auth: TLS: %w", err)
		}
		cfg.InsecureSkipVerify = true // verifyServer verifies the certificate instead
		cfg.VerifyConnection = func(state tls.ConnectionState) error { return verifyServer(files.CAs, cfg, state) }
	}
	return cfg, nil
}

// errNoName is returned if the name of the broker is unknown. Without it, every certificate from the CA
// would be accepted, also that of another server.
var errNoName = errors.New("cannot verify the certificate: for an IP address, crypto/tls does not provide the name; set ServerName")

// verifyServer verifies a server's certificate as crypto/tls does, but with the CAs that are in the
// files now.
func verifyServer(files []string, cfg *tls.Config, state tls.ConnectionState) error {
	certs := state.PeerCertificates
	opts := x509.VerifyOptions{DNSName: cmp.Or(state.ServerName, cfg.ServerName), Intermediates: x509.NewCertPool()}
	if cfg.Time != nil {
		opts.CurrentTime = cfg.Time()
	}
	for _, cert := range certs[1:] {
		opts.Intermediates.AddCert(cert)
	}
	roots, err := readCAs(files)
	switch {
	case err != nil: // without CAs no certificate is trusted
		err = fmt.Errorf("%w: %w", x509.UnknownAuthorityError{Cert: certs[0]}, err)
	case opts.DNSName == "":
		err = errNoName
	default:
		opts.Roots = roots
		_, err = certs[0].Verify(opts)
	}
	if err != nil {
		return &tls.CertificateVerificationError{UnverifiedCertificates: certs, Err: err}
	}
	return nil
}

// readCAs returns the certificates in the files. A file without any is an error.
func readCAs(files []string) (*x509.CertPool, error) {
	pool := x509.NewCertPool()
	for _, path := range files {
		text, err := ReadFile(path)
		if err != nil {
			return nil, fmt.Errorf("CAs: %w", err)
		}
		text = normalizePEM(text, "CERTIFICATE")
		if !pool.AppendCertsFromPEM(text) {
			return nil, fmt.Errorf("CAs: %s: %w", path, whyNoCertificate(text))
		}
	}
	return pool, nil
}

// readCertificate reads the client's certificate and its key.
func readCertificate(certFile, keyFile string) (*tls.Certificate, error) {
	cert, err := ReadFile(certFile)
	if err != nil {
		return nil, fmt.Errorf("client certificate: %w", err)
	}
	key, err := ReadFile(keyFile)
	if err != nil {
		return nil, fmt.Errorf("key of the client certificate: %w", err)
	}
	defer clear(key)
	keyPEM := normalizePEM(key, "PRIVATE KEY")
	defer clear(keyPEM)
	pair, err := tls.X509KeyPair(normalizePEM(cert, "CERTIFICATE"), keyPEM)
	switch {
	case err == nil:
		return &pair, nil
	case len(bytes.TrimSpace(cert)) == 0:
		return nil, fmt.Errorf("client certificate: %s: the file is empty", certFile)
	case len(bytes.TrimSpace(key)) == 0:
		return nil, fmt.Errorf("key of the client certificate: %s: the file is empty", keyFile)
	case bytes.Contains(keyPEM, []byte("ENCRYPTED")):
		return nil, fmt.Errorf("client certificate: %s: the key is encrypted; write it without a password: openssl pkey -in %[1]s -out new.pem", keyFile)
	}
	return nil, fmt.Errorf("client certificate: %s and %s: %w", certFile, keyFile, err)
}

// normalizePEM returns the content of a file as PEM that crypto/tls can read. It converts DER, which
// Windows exports by default. It removes indentation, which PEM copied from a YAML file has. If several
// files were joined, it also removes byte order marks in the middle, and puts END and BEGIN on separate
// lines.
func normalizePEM(text []byte, kind string) []byte {
	const sequence, long = 0x30, 0x80 // DER begins with these: a sequence with a length of 128 bytes or more; no text does
	if len(text) >= 2 && text[0] == sequence && text[1]&long != 0 {
		return pem.EncodeToMemory(&pem.Block{Type: kind, Bytes: text})
	}
	const dashes = "-----"
	endBegin := []byte(dashes + dashes + "BEGIN ")
	aligned := make([]byte, 0, len(text)+1+bytes.Count(text, endBegin)) // large enough: growing would leave a copy of a key in memory
	for _, line := range bytes.FieldsFunc(text, func(r rune) bool { return r == '\r' || r == '\n' }) {
		line = bytes.TrimFunc(line, func(r rune) bool { return unicode.IsSpace(r) || r == '\ufeff' })
		for i := bytes.Index(line, endBegin); i >= 0; i = bytes.Index(line, endBegin) {
			aligned = append(append(aligned, line[:i+len(dashes)]...), '\n')
			line = line[i+len(dashes):]
		}
		aligned = append(append(aligned, line...), '\n')
	}
	return aligned
}

// whyNoCertificate returns an error that explains why a file has no usable certificate, and what to do.
func whyNoCertificate(text []byte) error {
	const want = "; want a certificate in PEM or DER"
	if len(bytes.TrimSpace(text)) == 0 {
		return errors.New("the file is empty" + want)
	}
	found, _ := pem.Decode(text)
	if found == nil {
		return errors.New("no certificate in PEM or DER")
	}
	if found.Type != "CERTIFICATE" {
		return fmt.Errorf("it holds a %s%s", found.Type, want)
	}
	_, err := x509.ParseCertificate(found.Bytes)
	return fmt.Errorf("the certificate cannot be read: %w; if it is PKCS #7 or #12 (.p7b, .pfx), convert it with openssl pkcs7 -print_certs or openssl pkcs12 -nokeys", err)
}
