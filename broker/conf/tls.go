package conf

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/broker"
)

// tlsSettings are the keys about TLS on the broker's main port.
type tlsSettings struct {
	key        item // tls
	isEmpty    bool // tls {}
	allowPlain bool // allow_non_tls
	mapUsers   bool // the certificate identifies the user: verify_and_map
}

func (r *reader) tls(i item) {
	r.tlsSettings.key = i
	r.fieldKeys["TLS"] = i
	if m, ok := i.value.(*table); ok && len(m.names) == 0 { // with allow_non_tls, this means that a load balancer ends TLS
		r.file.Broker.TLS, r.tlsSettings.isEmpty = &broker.TLS{Config: new(tls.Config)}, true
		return
	}
	r.file.Broker.TLS = r.tlsConfig(i)
}

// finishTLS connects the tls map with the rest of the file, after the whole file was read.
func (r *reader) finishTLS() {
	t := r.file.Broker.TLS
	if t == nil {
		return
	}
	if r.tlsSettings.isEmpty && !r.tlsSettings.allowPlain {
		r.errorf(r.tlsSettings.key, "want cert_file and key_file, or allow_non_tls: true if a load balancer ends TLS")
	}
	t.AllowPlain = r.tlsSettings.allowPlain // allow_non_tls is outside of the tls map
	r.tlsSettings.mapUsers = t.MapUsers     // for finishLogins
}

// certFiles are the paths of a certificate and its key.
type certFiles struct{ cert, key item }

// tlsConfig reads a tls map.
func (r *reader) tlsConfig(in item) *broker.TLS {
	t := &broker.TLS{Config: &tls.Config{MinVersion: tls.VersionTLS12}}
	var single certFiles  // cert_file and key_file
	var pairs []certFiles // certs
	var weakCiphers bool  // cipher_suites has an insecure suite
	var weakAllowed bool  // allow_insecure_cipher_suites
	// verify reads a key that requires client certificates.
	verify := func(r *reader, i item) bool {
		on := r.boolean(i)
		if on {
			t.Config.ClientAuth = tls.RequireAndVerifyClientCert
		}
		return on
	}
	r.readMap(in, keys{
		{names: "cert_file", read: func(r *reader, i item) { single.cert = i }},
		{names: "key_file", read: func(r *reader, i item) { single.key = i }},
		{names: "certs certificates", read: func(r *reader, i item) { pairs = r.pairs(i) }},
		{names: "ca_file", read: func(r *reader, i item) { t.Config.ClientCAs = r.authorities(i) }},
		{names: "verify", read: func(r *reader, i item) {
			if mode, _ := i.value.(string); strings.EqualFold(mode, "optional") {
				r.errorf(i, "not supported: optional; with true, each client needs a certificate, and with false, none is checked")
				return
			}
			verify(r, i)
		}},
		{names: "verify_and_map", read: func(r *reader, i item) { t.MapUsers = verify(r, i) }},
		{names: "verify_cert_and_check_known_urls", fatal: true, unsupported: "it is for clusters and gateways"},
		{names: "pinned_certs", read: func(r *reader, i item) { t.PinnedCerts = r.allowList(i, "certificate") }},
		{names: "timeout", read: func(r *reader, i item) { t.Timeout = r.duration(i) }},
		{names: "handshake_first first immediate", read: func(r *reader, i item) { t.HandshakeFirst, t.InfoAfter = r.handshakeFirst(i) }},
		{names: "connection_rate_limit", read: func(r *reader, i item) { t.MaxRate = r.limit(i) }},
		{names: "min_version", read: func(r *reader, i item) { t.Config.MinVersion = r.version(i) }},
		{names: "cipher_suites", read: func(r *reader, i item) { t.Config.CipherSuites, weakCiphers = r.ciphers(i) }},
		{names: "allow_insecure_cipher_suites", read: func(r *reader, i item) { weakAllowed = r.boolean(i) }},
		{names: "curve_preferences", read: func(r *reader, i item) { t.Config.CurvePreferences = r.curves(i) }},
		{names: "insecure", unsupported: "it is for servers that connect to other servers"},
		{names: "ocsp_peer", fatal: true, unsupported: "clients with revoked certificates could connect"},
		{names: "cert_store cert_match cert_match_by cert_match_skip_invalid ca_certs_match", fatal: true,
			unsupported: "certificates are read only from files: cert_file and key_file"},
	})
	if weakCiphers && !weakAllowed {
		r.errorf(in, "cipher_suites has insecure ones; remove them, or set allow_insecure_cipher_suites: true")
	}
	if single.cert.node != nil || single.key.node != nil {
		if len(pairs) > 0 {
			r.errorf(in, "want either cert_file and key_file, or certs")
		}
		pairs = append(pairs, single)
	}
	for _, p := range pairs {
		if cert, ok := r.certificate(in, p); ok {
			t.Config.Certificates = append(t.Config.Certificates, cert)
		}
	}
	if len(pairs) == 0 {
		r.errorf(in, "want cert_file and key_file")
	}
	return t
}

// pairs reads a list of certificates with their keys.
func (r *reader) pairs(i item) (pairs []certFiles) {
	list, ok := i.value.([]*node)
	if !ok {
		r.errorf(i, "want a list such as [{cert_file: …, key_file: …}]")
	}
	for _, n := range list {
		var p certFiles
		r.readMap(item{i.key, n}, keys{
			{names: "cert_file", read: func(r *reader, i item) { p.cert = i }},
			{names: "key_file", read: func(r *reader, i item) { p.key = i }},
		})
		pairs = append(pairs, p)
	}
	return pairs
}

// handshakeFirst reads whether clients begin with the TLS handshake, before INFO. If infoAfter is not
// 0, the broker sends INFO after that time to clients that have not begun.
func (r *reader) handshakeFirst(i item) (first bool, infoAfter time.Duration) {
	switch v := i.value.(type) {
	case bool:
		return v, 0
	case string:
		switch strings.ToLower(v) {
		case "true", "on":
			return true, 0
		case "false", "off":
			return false, 0
		case "auto", "auto_fallback":
			return true, 50 * time.Millisecond
		}
		if d, err := time.ParseDuration(v); err == nil && d >= 0 {
			return true, d
		}
	}
	r.errorf(i, `want true, false, auto, or a time such as "300ms"`)
	return false, 0
}

func (r *reader) version(i item) uint16 {
	switch i.value {
	case "1.2":
		return tls.VersionTLS12
	case "1.3":
		return tls.VersionTLS13
	case "1.0", "1.1":
		r.errorf(i, `TLS %s is not safe: want "1.2" or "1.3"`, i.value)
	default:
		r.errorf(i, `unknown version: %v; want "1.2" or "1.3", in double quotes`, i.value)
	}
	return 0
}

// ciphers returns cipher suites, and whether one of them is insecure.
func (r *reader) ciphers(i item) (ids []uint16, weak bool) {
	for _, name := range r.texts(i) {
		named := func(s *tls.CipherSuite) bool { return s.Name == name }
		if n := slices.IndexFunc(tls.CipherSuites(), named); n >= 0 {
			ids = append(ids, tls.CipherSuites()[n].ID)
		} else if n := slices.IndexFunc(tls.InsecureCipherSuites(), named); n >= 0 {
			ids, weak = append(ids, tls.InsecureCipherSuites()[n].ID), true
		} else {
			r.errorf(i, "unknown cipher suite %q", name)
		}
	}
	if len(ids) == 0 {
		r.errorf(i, "want names such as TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256")
	}
	return ids, weak
}

var curves = []tls.CurveID{
	tls.X25519MLKEM768, tls.SecP256r1MLKEM768, tls.SecP384r1MLKEM1024,
	tls.X25519, tls.CurveP256, tls.CurveP384, tls.CurveP521,
}

func (r *reader) curves(i item) (ids []tls.CurveID) {
	for _, name := range r.texts(i) {
		n := slices.IndexFunc(curves, func(id tls.CurveID) bool { return id.String() == name })
		if n < 0 {
			r.errorf(i, "unknown curve %q; want one of %v", name, curves)
			continue
		}
		ids = append(ids, curves[n])
	}
	return ids
}

// authorities reads a file with CA certificates.
func (r *reader) authorities(i item) *x509.CertPool {
	text, err := r.read(r.text(i))
	if err != nil {
		r.errorf(i, "%v", err)
		return nil
	}
	pool := x509.NewCertPool()
	if !pool.AppendCertsFromPEM(text) {
		r.errorf(i, "%s holds no certificate in PEM, which begins with -----BEGIN CERTIFICATE-----", r.text(i))
	}
	return pool
}

// certificate reads a certificate with its key.
func (r *reader) certificate(in item, p certFiles) (cert tls.Certificate, ok bool) {
	switch {
	case p.cert.node == nil:
		r.errorf(in, "needs cert_file, too")
		return cert, false
	case p.key.node == nil:
		r.errorf(in, "needs key_file, too")
		return cert, false
	}
	certs, err := r.read(r.text(p.cert))
	if err == nil {
		err = checkPEM(certs, r.text(p.cert), "CERTIFICATE")
	}
	if err != nil {
		r.errorf(p.cert, "%v", err)
	}
	key, keyErr := r.read(r.text(p.key))
	defer clear(key) // keep no copy of the private key in memory
	if keyErr == nil {
		keyErr = checkPEM(key, r.text(p.key), "PRIVATE KEY")
	}
	if keyErr != nil {
		r.errorf(p.key, "%v", keyErr)
	}
	if cmp.Or(err, keyErr) != nil {
		return cert, false
	}
	if cert, err = tls.X509KeyPair(certs, key); err != nil {
		r.errorf(p.cert, "%s", strings.TrimPrefix(err.Error(), "tls: "))
		return cert, false
	}
	if until := cert.Leaf.NotAfter; time.Now().After(until) {
		r.warnf(p.cert, "the certificate expired on %s, and clients will refuse it", until.Format(time.DateOnly))
	}
	return cert, true
}

var errEncryptedKey = errors.New("the key is encrypted, and the broker cannot ask for its passphrase. " +
	"Write it without a passphrase, readable only by the broker: openssl pkey -in ENCRYPTED -out KEY")

// checkPEM returns an error if a file has no PEM block of the given kind, or an encrypted key.
func checkPEM(text []byte, path, kind string) error {
	var others []string
	for rest := text; ; {
		var block *pem.Block
		block, rest = pem.Decode(rest)
		switch {
		case block == nil && len(others) > 0:
			return fmt.Errorf("%s holds no %s but %s", path, kind, strings.Join(others, ", "))
		case block == nil:
			return fmt.Errorf("%s holds no %s in PEM, which begins with -----BEGIN", path, kind)
		case block.Type == "ENCRYPTED PRIVATE KEY" || strings.Contains(block.Headers["Proc-Type"], "ENCRYPTED"):
			return errEncryptedKey
		case strings.HasSuffix(block.Type, kind):
			return nil
		}
		others = append(others, block.Type)
	}
}
