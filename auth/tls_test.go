package auth

import (
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"io/fs"
	"maps"
	"net"
	"os"
	"strings"
	"testing"
	"time"

	"vigil/internal/testkit/pki"
)

// handshake does a TLS handshake between a client and a server, and returns the client's error. Like
// Vigil's clients, it sets the host's name in a clone of the configuration.
func handshake(t *testing.T, client, server *tls.Config, host string) error {
	t.Helper()
	client = client.Clone()
	client.ServerName = host
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer l.Close()
	done := make(chan struct{})
	go func() { // ends with the connection; waited for below
		defer close(done)
		nc, err := l.Accept()
		if err != nil {
			return
		}
		defer nc.Close()
		if s := tls.Server(nc, server); s.Handshake() == nil {
			_, _ = s.Write([]byte("x")) // with TLS 1.3 the client learns only now whether its certificate was accepted
		}
	}()
	c, err := tls.Dial("tcp", l.Addr().String(), client)
	if err == nil {
		_, err = c.Read(make([]byte, 1))
		c.Close()
	}
	l.Close()
	<-done
	return err
}

func TestTLSVerifies(t *testing.T) {
	ca, stranger := pki.New(t), pki.New(t)
	own, other := ca.WriteCA(), stranger.WriteCA()
	broker := ca.Server("broker.example", "192.0.2.1")
	later := func() time.Time { return time.Now().AddDate(100, 0, 0) }
	for name, tc := range map[string]struct {
		cas  []string
		host string
		set  func(*tls.Config) // changes to the configuration
		want any               // the error's type
	}{
		"right":                        {cas: []string{own}, host: "broker.example"},
		"one of two files":             {cas: []string{other, own}, host: "broker.example"},
		"wrong CA":                     {cas: []string{other}, host: "broker.example", want: new(x509.UnknownAuthorityError)},
		"wrong name":                   {cas: []string{own}, host: "other.example", want: new(x509.HostnameError)},
		"expired":                      {cas: []string{own}, host: "broker.example", set: func(c *tls.Config) { c.Time = later }, want: new(x509.CertificateInvalidError)},
		"an address":                   {cas: []string{own}, set: func(c *tls.Config) { c.ServerName = "192.0.2.1" }},
		"wrong address":                {cas: []string{own}, set: func(c *tls.Config) { c.ServerName = "192.0.2.2" }, want: new(x509.HostnameError)},
		"the system's CAs":             {host: "broker.example", want: new(x509.UnknownAuthorityError)},
		"an address that is not known": {cas: []string{own}, host: "192.0.2.1", want: errNoName},
	} {
		cfg, err := TLS(TLSFiles{CAs: tc.cas})
		if err != nil {
			t.Fatal(err)
		}
		if tc.set != nil {
			tc.set(cfg)
		}
		host := tc.host
		if host == "" {
			host = cfg.ServerName
		}
		err = handshake(t, cfg, broker, host)
		if tc.want == nil {
			if err != nil {
				t.Errorf("%s: %v", name, err)
			}
			continue
		}
		verification := new(tls.CertificateVerificationError)
		right := tc.want == errNoName && errors.Is(err, errNoName) || tc.want != errNoName && errors.As(err, tc.want)
		if !errors.As(err, &verification) || !right || len(verification.UnverifiedCertificates) != 1 {
			t.Errorf("%s: %v, want %T", name, err, tc.want)
		}
	}
}

// The broker's certificate may come with intermediate certificates.
func TestTLSIntermediate(t *testing.T) {
	root := pki.New(t)
	cfg, err := TLS(TLSFiles{CAs: []string{root.WriteCA()}})
	if err != nil {
		t.Fatal(err)
	}
	chain := root.Intermediate().Issue("broker.example")
	if err := handshake(t, cfg, &tls.Config{Certificates: []tls.Certificate{chain}}, "broker.example"); err != nil {
		t.Error(err)
	}
	chain.Certificate = chain.Certificate[:1]
	if err := handshake(t, cfg, &tls.Config{Certificates: []tls.Certificate{chain}}, "broker.example"); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Errorf("without the intermediate certificate: %v", err)
	}
}

// Certificates and CAs can be renewed on disk while the client runs. While a file is incomplete,
// handshakes fail.
func TestTLSFilesAreReadEachTime(t *testing.T) {
	first, second := pki.New(t), pki.New(t)
	cert, key := first.Write(first.Issue("client"))
	files := TLSFiles{CAs: []string{first.WriteCA()}, Cert: cert, Key: key}
	cfg, err := TLS(files)
	if err != nil {
		t.Fatal(err)
	}
	serve := func(ca *pki.Authority) *tls.Config {
		server := ca.Server("broker")
		server.ClientAuth, server.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
		return server
	}
	replace := func(path, by string) {
		text, err := os.ReadFile(by)
		if err == nil {
			err = os.WriteFile(path, text, 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	if err := handshake(t, cfg, serve(first), "broker"); err != nil {
		t.Fatal(err)
	}
	if err := handshake(t, cfg, serve(second), "broker"); !errors.As(err, new(x509.UnknownAuthorityError)) {
		t.Fatalf("before the files are renewed: %v", err)
	}
	newCert, newKey := second.Write(second.Issue("client"))
	replace(cert, newCert)
	replace(key, newKey)
	for _, text := range []string{"", "-----BEGIN CERTIFICATE-----\nMIIB"} {
		if err := os.WriteFile(files.CAs[0], []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		if err := handshake(t, cfg, serve(second), "broker"); !errors.As(err, new(x509.UnknownAuthorityError)) || !strings.Contains(err.Error(), files.CAs[0]) {
			t.Fatalf("half written: %v", err)
		}
	}
	replace(files.CAs[0], second.WriteCA())
	if err := handshake(t, cfg, serve(second), "broker"); err != nil {
		t.Errorf("after the files were renewed: %v", err)
	}
}

func TestTLSFilesHoweverSaved(t *testing.T) {
	ca := pki.New(t)
	certFile, keyFile := ca.Write(ca.Issue("client"))
	read := func(path string) string {
		text, err := os.ReadFile(path)
		if err != nil {
			t.Fatal(err)
		}
		return string(text)
	}
	caText, cert, key := read(ca.WriteCA()), read(certFile), read(keyFile)
	server := ca.Server("broker")
	server.ClientAuth, server.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
	encodings := map[string]func(string) string{
		"DER":                  func(text string) string { block, _ := pem.Decode([]byte(text)); return string(block.Bytes) },
		"with a text in front": func(text string) string { return "subject=x\n" + text },
	}
	maps.Copy(encodings, saved)
	for name, save := range encodings {
		cfg, err := TLS(TLSFiles{CAs: []string{write(t, save(caText))}, Cert: write(t, save(cert)), Key: write(t, save(key))})
		if err == nil {
			err = handshake(t, cfg, server, "broker")
		}
		if err != nil {
			t.Errorf("%s: %v", name, err)
		}
	}
}

// If several CA files were joined, all CAs are found, whatever is at the seams.
func TestTLSJoinedCAs(t *testing.T) {
	one, two := pki.New(t), pki.New(t)
	text := make([]string, 2)
	for i, ca := range []*pki.Authority{one, two} {
		pem, err := os.ReadFile(ca.WriteCA())
		if err != nil {
			t.Fatal(err)
		}
		text[i] = string(pem)
	}
	for name, joined := range map[string]string{
		"a mark before each":  "\ufeff" + text[0] + "\ufeff" + text[1],
		"no line end between": strings.TrimSpace(text[0]) + text[1],
		"the second indented": text[0] + "  " + strings.ReplaceAll(text[1], "\n", "\n  "),
	} {
		cfg, err := TLS(TLSFiles{CAs: []string{write(t, joined)}})
		if err != nil {
			t.Errorf("%s: %v", name, err)
			continue
		}
		for i, ca := range []*pki.Authority{one, two} {
			if err := handshake(t, cfg, ca.Server("broker"), "broker"); err != nil {
				t.Errorf("%s: CA %d: %v", name, i+1, err)
			}
		}
	}
}

// TLS returns an error for files that cannot be used. It names the cause and the remedy, and shows no
// key.
func TestTLSWrongFiles(t *testing.T) {
	ca := pki.New(t)
	good := ca.WriteCA()
	cert, key := ca.Write(ca.Issue("client"))
	_, otherKey := ca.Write(ca.Issue("client"))
	secret := "c2VjcmV0"
	for words, files := range map[string]TLSFiles{
		"the file is empty; want":                   {CAs: []string{good, write(t, "\ufeff\n")}},
		"no certificate in PEM or DER":              {CAs: []string{write(t, "hello")}},
		"it holds a PRIVATE KEY; want":              {CAs: []string{key}},
		"convert it with openssl pkcs7":             {CAs: []string{write(t, "0\x82\x01\x00\x02\x01\x03")}},
		"CAs: open /gone":                           {CAs: []string{"/gone"}},
		"client certificate: open /gone":            {Cert: "/gone", Key: key},
		"key of the client certificate: open /gone": {Cert: cert, Key: "/gone"},
		"needs two files":                           {Cert: cert},
		"does not match":                            {Cert: cert, Key: otherKey},
		"without a password": {Cert: cert, Key: write(t, string(pem.EncodeToMemory(
			&pem.Block{Type: "ENCRYPTED PRIVATE KEY", Bytes: []byte("secret")})))},
	} {
		cfg, err := TLS(files)
		if err == nil || cfg != nil || !strings.Contains(err.Error(), words) || !strings.HasPrefix(err.Error(), "auth: TLS: ") || strings.Contains(err.Error(), secret) {
			t.Errorf("%v, want %q", err, words)
		}
	}
	if _, err := TLS(TLSFiles{CAs: []string{"/gone"}}); !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
}
