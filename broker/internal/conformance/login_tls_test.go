//go:build slow

package conformance

import (
	"bytes"
	"crypto/sha256"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// TestTLS connects the same clients to Vigil and to nats-server, with the same nats.conf. It runs
// with Vigil's own sockets and with a plain net.Conn. The same clients must connect, and the others
// must get the same error.
func TestTLS(t *testing.T) {
	t.Parallel()
	ca, stranger := pki.New(t), pki.New(t)
	certFile, keyFile := ca.Write(ca.Issue("127.0.0.1"))
	files := fmt.Sprintf("cert_file: %q, key_file: %q, ca_file: %q, timeout: 120", certFile, keyFile, ca.WriteCA())
	alice := ca.Issue("alice")
	leaf, err := x509.ParseCertificate(alice.Certificate[0])
	testenv.Must(t, err)
	pin := fmt.Sprintf("%x", sha256.Sum256(leaf.RawSubjectPublicKeyInfo))
	trusting := func(certs ...tls.Certificate) *tls.Config {
		return &tls.Config{RootCAs: ca.Pool(), Certificates: certs, MinVersion: tls.VersionTLS12}
	}
	clients := []struct {
		name    string
		options []nats.Option
	}{
		{"plain", nil},
		{"tls", []nats.Option{nats.Secure(trusting())}},
		{"tls 1.2", []nats.Option{nats.Secure(&tls.Config{RootCAs: ca.Pool(), MaxVersion: tls.VersionTLS12})}},
		{"tls, trusting nobody", []nats.Option{nats.Secure(stranger.Client())}},
		{"alice", []nats.Option{nats.Secure(trusting(alice))}},
		{"bob", []nats.Option{nats.Secure(trusting(ca.Issue("bob")))}},
		{"a stranger's alice", []nats.Option{nats.Secure(trusting(stranger.Issue("alice")))}},
		{"tls first", []nats.Option{nats.Secure(trusting()), nats.TLSHandshakeFirst()}},
		{"alice first", []nats.Option{nats.Secure(trusting(alice)), nats.TLSHandshakeFirst()}},
	}
	for _, conf := range []struct{ name, text string }{
		{"tls", "tls { " + files + " }"},
		{"or plain", "allow_non_tls: true, tls { " + files + " }"},
		{"first", "tls { " + files + ", handshake_first: true }"},
		{"first, or else INFO", "tls { " + files + ", handshake_first: auto }"},
		{"first, or else INFO, or plain", "allow_non_tls: true, tls { " + files + ", handshake_first: 20ms }"},
		{"first, or else a late INFO", "tls { " + files + ", handshake_first: 100s }"},
		{"first, or else a late INFO, or plain", "allow_non_tls: true, tls { " + files + ", handshake_first: 100s }"},
		{"verified", "tls { " + files + ", verify: true }"},
		{"mapped", "tls { " + files + ", verify_and_map: true }, authorization { users: [ {user: alice}, {user: carol} ] }"},
		{"pinned", "tls { " + files + ", verify: true, pinned_certs: [ \"" + pin + "\" ] }"},
		{"with passwords", "tls { " + files + " }, authorization { users: [ {user: a, password: b} ] }"},
	} {
		t.Run(conf.name, func(t *testing.T) {
			t.Parallel()
			stock := startStockWith(t, conf.text)
			plain := startPlainWith(t, conf.text)
			for _, vigil := range []*rival{startVigilWith(t, conf.text), plain} {
				for _, c := range clients {
					tlsFirst, within := strings.HasSuffix(c.name, "first"), patience
					switch {
					case conf.name == "first" && c.name == "plain":
						within = 200 * time.Millisecond // the INFO never arrives
					case !tlsFirst && (conf.name == "first" || strings.Contains(conf.name, "a late INFO")):
						continue // the client would only wait for the INFO
					case tlsFirst && strings.Contains(conf.name, "or else INFO"):
						continue // its handshake would race with the INFO, so it is tested with a late INFO
					}
					want, got := connectOutcome(stock, c.options, within), connectOutcome(vigil, c.options, within)
					if want == refusal && got == unauthorized {
						want = got // a reset may discard the -ERR of nats-server
					}
					if c.name == "tls 1.2" && want == unauthorized && got == refusal {
						got = want // nats.go loses the -ERR if the stream ends in the same read
					}
					if got != want {
						t.Errorf("%s (plain net.Conn: %v): %s, by nats-server %s", c.name, vigil == plain, got, want)
					}
				}
			}
		})
	}
}

const (
	unauthorized = "is not authorized"
	refusal      = "is refused"
)

// connectOutcome connects nats.go and describes the result.
func connectOutcome(r *rival, options []nats.Option, within time.Duration) string {
	nc, err := nats.Connect("nats://"+r.addr, append(options, nats.Timeout(within), nats.NoReconnect())...)
	if err != nil {
		if errors.Is(err, nats.ErrAuthorization) {
			return unauthorized
		}
		return refusal // the error is a TLS alert or the end of the stream, depending on timing
	}
	defer nc.Close()
	sub, err := nc.SubscribeSync("x")
	if err != nil {
		return err.Error()
	}
	large := bytes.Repeat([]byte("0123456789"), 5_000) // several TLS records
	if err := nc.Publish("x", large); err != nil {
		return err.Error()
	}
	if m, err := sub.NextMsg(patience); err != nil || !bytes.Equal(m.Data, large) {
		return fmt.Sprintf("receives something else (%v)", err)
	}
	_, err = nc.TLSConnectionState()
	return fmt.Sprintf("comes in, with TLS: %v, required: %v", err == nil, nc.TLSRequired())
}
