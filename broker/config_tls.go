package broker

import (
	"crypto/sha256"
	"crypto/tls"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"vigil/broker/internal/throttle"
	"vigil/broker/internal/transport"
)

// TLS configures TLS for clients.
type TLS struct {
	// Config has the broker's certificates. If clients need certificates, too, it also
	// has ClientCAs and ClientAuth. If MinVersion is not set, it is TLS 1.2.
	Config *tls.Config
	// Timeout limits the duration of a client's handshake. The default is 2 s.
	Timeout time.Duration
	// AllowPlain also accepts clients without TLS. Config may then be empty: the broker only announces
	// TLS, for a load balancer that ends it.
	AllowPlain bool
	// HandshakeFirst makes the broker wait for the TLS handshake before it sends INFO. So
	// nothing is sent in plain text. Clients must support that: in nats.go, set the
	// option TLSHandshakeFirst.
	HandshakeFirst bool
	// InfoAfter is for use with HandshakeFirst. It also lets clients connect that wait
	// for INFO: if a client has not begun its handshake after this time, the broker sends
	// INFO in plain text. If InfoAfter is 0, the broker always waits for the handshake.
	InfoAfter time.Duration
	// MapUsers logs clients in by their certificates. The broker compares the names of
	// Config.Users with the certificate's e-mail addresses, then with its DNS names, its
	// URIs and its subject. The first match is the client's user. Config.ClientAuth must
	// require a verified certificate.
	MapUsers bool
	// PinnedCerts, if not empty, are the only accepted client certificates. Each is the
	// SHA-256 hash, in hex, of the certificate's DER-encoded SubjectPublicKeyInfo.
	PinnedCerts []string
	// MaxRate limits the number of new handshakes per second. Above it, the broker closes
	// new connections. 0 means no limit.
	MaxRate int
}

// defaultTLSTimeout is the default of TLS.Timeout.
const defaultTLSTimeout = 2 * time.Second

func (t *TLS) hasCertificate() bool {
	c := t.Config
	return c != nil && (len(c.Certificates) > 0 || c.GetCertificate != nil || c.GetConfigForClient != nil)
}

// verifiesClients reports whether clients need a certificate.
func (t *TLS) verifiesClients() bool { return t.Config.ClientAuth == tls.RequireAndVerifyClientCert }

// allowsCert reports whether PinnedCerts allows the client's certificate. Without PinnedCerts, it
// allows any.
func (t *TLS) allowsCert(state *tls.ConnectionState) bool {
	if len(t.PinnedCerts) == 0 {
		return true
	}
	if state == nil || len(state.PeerCertificates) == 0 {
		return false
	}
	sum := sha256.Sum256(state.PeerCertificates[0].RawSubjectPublicKeyInfo)
	id := hex.EncodeToString(sum[:])
	return slices.ContainsFunc(t.PinnedCerts, func(pinned string) bool { return strings.EqualFold(pinned, id) })
}

// validate returns the first error in t.
func (t *TLS) validate() error {
	switch {
	case t == nil:
		return nil
	case t.Config == nil || !t.hasCertificate() && !t.AllowPlain:
		return errors.New("broker: TLS: Config needs a certificate for the broker")
	case !t.hasCertificate() && (t.Config.ClientAuth != tls.NoClientCert || t.MapUsers || len(t.PinnedCerts) > 0 || t.HandshakeFirst):
		return errors.New("broker: TLS: ClientAuth, MapUsers, PinnedCerts and HandshakeFirst need a certificate for the broker")
	case t.Timeout < 0 || t.InfoAfter < 0 || t.MaxRate < 0:
		return errors.New("broker: TLS: Timeout, InfoAfter and MaxRate must not be negative")
	case t.InfoAfter > 0 && !t.HandshakeFirst:
		return errors.New("broker: TLS: InfoAfter needs HandshakeFirst")
	case t.MapUsers && t.Config.ClientAuth != tls.RequireAndVerifyClientCert:
		return errors.New("broker: TLS: MapUsers needs ClientAuth to be tls.RequireAndVerifyClientCert")
	}
	for _, pinned := range t.PinnedCerts {
		if sum, err := hex.DecodeString(pinned); err != nil || len(sum) != sha256.Size {
			return fmt.Errorf("broker: TLS: PinnedCerts: %q is not a SHA-256 hash in hex", pinned)
		}
	}
	return nil
}

// policy returns t in the form of package transport. nil stays nil.
func (t *TLS) policy(h *handshakes) *transport.TLSPolicy {
	if t == nil {
		return nil
	}
	return &transport.TLSPolicy{
		Config: t.Config, Timeout: t.Timeout, InfoAfter: t.InfoAfter, AllowPlain: t.AllowPlain, HandshakeFirst: t.HandshakeFirst,
		MaxRate: t.MaxRate, AllowsCert: t.allowsCert, Slots: h.slots, Begun: &h.begun,
	}
}

// handshakes limits the TLS handshakes of all ports. A reload keeps it.
type handshakes struct {
	slots *throttle.Slots
	begun throttle.Rate // for TLS.MaxRate
}
