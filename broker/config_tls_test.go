package broker

import (
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"net"
	"slices"
	"strings"
	"testing"
	"time"

	"vigil/internal/testenv"
)

func TestTLSWithoutCertificate(t *testing.T) {
	if url := startTest(t, Config{TLS: &TLS{Config: new(tls.Config), AllowPlain: true}}).URL(); !strings.HasPrefix(url, "nats://") {
		t.Errorf("no client can connect to %s", url)
	}
	for name, change := range map[string]func(*Config){
		"":               func(*Config) {},
		"required":       func(c *Config) { c.TLS.AllowPlain = false },
		"ClientAuth":     func(c *Config) { c.TLS.Config.ClientAuth = tls.RequestClientCert },
		"MapUsers":       func(c *Config) { c.TLS.MapUsers = true },
		"PinnedCerts":    func(c *Config) { c.TLS.PinnedCerts = []string{strings.Repeat("0", 64)} },
		"HandshakeFirst": func(c *Config) { c.TLS.HandshakeFirst = true },
		"MonitorTLS":     func(c *Config) { c.MonitorTLS = true },
	} {
		cfg := Config{TLS: &TLS{Config: new(tls.Config), AllowPlain: true}}
		change(&cfg)
		err := cfg.Validate()
		if (err == nil) != (name == "") || err != nil && !strings.Contains(err.Error(), "a certificate") {
			t.Errorf("%q: %v", name, err)
		}
	}
}

type secureListener struct {
	net.Listener
	cfg *tls.Config
}

func (l secureListener) TLSConfig() *tls.Config { return l.cfg }

func TestEarliestCertificateCounts(t *testing.T) {
	public, private, err := ed25519.GenerateKey(nil)
	testenv.Must(t, err)
	until := func(end time.Time) *tls.Config {
		template := &x509.Certificate{NotAfter: end}
		der, err := x509.CreateCertificate(rand.Reader, template, template, public, private)
		testenv.Must(t, err)
		return &tls.Config{Certificates: []tls.Certificate{{Certificate: [][]byte{der}}}}
	}
	soon := time.Now().Truncate(time.Second)
	for i, place := range []string{"clients", "leaf nodes", "a remote", "WebSocket"} {
		all := slices.Repeat([]*tls.Config{until(soon.Add(time.Hour))}, 4)
		all[i] = until(soon)
		cfg := Config{TLS: &TLS{Config: all[0]}, LeafPort: &LeafPort{TLS: &TLS{Config: all[1]}}, LeafRemotes: []LeafRemote{{}, {TLS: all[2]}}}
		if got := firstExpiry(allTLS(&cfg, []net.Listener{secureListener{cfg: all[3]}})...); !got.Equal(soon) {
			t.Errorf("%s: got %v, want %v", place, got, soon)
		}
	}
}
