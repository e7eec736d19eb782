//go:build slow

package access

import (
	"cmp"
	"crypto/ed25519"
	"crypto/rand"
	"crypto/tls"
	"crypto/x509"
	"crypto/x509/pkix"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/internal/testenv"
	"vigil/internal/testkit/pki"
)

// A setup has the configuration files and the credentials for a plan. Both servers get the same one.
type setup struct {
	plan
	before, after version
	withoutExpiry version // precedes before, if ByReload is set
	expires       time.Time
	logins        map[string]nats.Option // by user
	wrongLogins   map[string]nats.Option // by mistake
}

// A version is the part of the file that a reload changes.
type version struct {
	text string
	jwts []string // of the accounts in text
}

// lifetime is the time in which clients can connect before a JWT expires. If a busy machine needs longer, they are
// refused instead of closed, and the outcomes are the same.
const lifetime = 3 * time.Second

func newSetup(t *testing.T, p plan) *setup {
	s := &setup{plan: p, expires: time.Now().Add(lifetime).Truncate(time.Second), logins: make(map[string]nats.Option)}
	switch p.Login {
	case byCertificate:
		s.useCertificates(t)
	case byNKey:
		s.useNKeys(t)
	case byJWT:
		s.useOperator(t)
	}
	return s
}

func (s *setup) useNKeys(t *testing.T) {
	keys := make(map[string]key)
	for name := range accountOf {
		keys[name] = newKey(t, nkeys.PrefixByteUser)
		s.logins[name] = nats.Nkey(keys[name].public, keys[name].Sign)
	}
	s.wrongLogins = map[string]nats.Option{
		"no credentials":           nats.UserInfo("", ""),
		"another user's signature": nats.Nkey(keys["owner"].public, keys["ann"].Sign),
		"the NKey as user name":    nats.UserInfo(keys["owner"].public, ""),
	}
	entries := func(name string, u userRules) string { return userEntry("nkey", keys[name].public, u) }
	s.before.text, s.after.text = accountsBlock(s.Before, entries), accountsBlock(s.After, entries)
}

func (s *setup) useCertificates(t *testing.T) {
	ca := pki.New(t)
	loginWith := func(certs ...tls.Certificate) nats.Option {
		return nats.Secure(&tls.Config{RootCAs: ca.Pool(), Certificates: certs})
	}
	var trusted []byte
	trust := func(cert tls.Certificate) nats.Option {
		trusted = append(trusted, pki.CertificatePEM(cert.Certificate[0])...)
		return loginWith(cert)
	}
	for name := range accountOf {
		s.logins[name] = trust(selfSigned(t, name, time.Hour))
	}
	stranger := trust(selfSigned(t, "stranger", time.Hour))
	s.wrongLogins = map[string]nats.Option{
		"no certificate":           loginWith(),
		"an untrusted certificate": loginWith(selfSigned(t, "owner", time.Hour)),
		"an expired certificate":   trust(selfSigned(t, "owner", -time.Minute)),
		"a user name that is not in the certificate": func(o *nats.Options) error {
			o.User = email.of("owner")
			return stranger(o)
		},
	}
	caFile := filepath.Join(t.TempDir(), "clients.pem")
	testenv.Must(t, os.WriteFile(caFile, trusted, 0o600))
	certFile, keyFile := ca.Write(ca.Issue("127.0.0.1"))
	block := fmt.Sprintf("tls { cert_file: %q, key_file: %q, ca_file: %q, verify_and_map: true, timeout: 120 }\n", certFile, keyFile, caFile)
	s.before.text, s.after.text = block+accountsBlock(s.Before, certificateEntries), block+accountsBlock(s.After, certificateEntries)
}

// of returns the value of this field in the certificate of a user.
func (f certField) of(user string) string {
	formats := map[certField]string{
		email: "%s@shop.test", dnsName: "%s.shop.test", uri: "spiffe://shop.test/%s",
		subject: "CN=%s,O=Shop", reversedSubject: "O=Shop, CN=%s",
	}
	return fmt.Sprintf(formats[f], user)
}

func selfSigned(t *testing.T, user string, validFor time.Duration) tls.Certificate {
	template := &x509.Certificate{
		Subject:        pkix.Name{CommonName: user, Organization: []string{"Shop"}},
		EmailAddresses: []string{email.of(user)},
		DNSNames:       []string{dnsName.of(user)},
		URIs:           []*url.URL{testenv.MustGet[*url.URL](t)(url.Parse(uri.of(user)))},
		NotBefore:      time.Now().Add(-time.Hour),
		NotAfter:       time.Now().Add(validFor),
	}
	publicKey, privateKey, err := ed25519.GenerateKey(nil)
	testenv.Must(t, err)
	der, err := x509.CreateCertificate(rand.Reader, template, template, publicKey, privateKey)
	testenv.Must(t, err)
	return tls.Certificate{Certificate: [][]byte{der}, PrivateKey: privateKey}
}

func certificateEntries(name string, u userRules) string {
	entries := userEntry("user", cmp.Or(u.Field, email).of(name), u)
	if u.Rival != "" && u.Rival != u.Field {
		var rival userRules
		rival.Pub.Deny.Add("orders.new")
		entries += userEntry("user", u.Rival.of(name), rival)
	}
	return entries
}

// accountsBlock returns the accounts of a file without an operator. entries returns a user's lines in the list of users.
func accountsBlock(r rules, entries func(name string, u userRules) string) string {
	users := make(map[string]string)
	for _, name := range slices.Sorted(maps.Keys(accountOf)) {
		users[accountOf[name]] += entries(name, r.Users[name])
	}
	var exports, imports string
	share := func(kind, subject string, g grant) {
		audience := ", accounts: [GUEST]"
		if g == public {
			audience = ""
		}
		exports += fmt.Sprintf("{ %s: %q%s }\n", kind, subject, audience)
		if g.isValid() {
			imports += fmt.Sprintf("{ %s: { account: SHOP, subject: %q } }\n", kind, subject)
		}
	}
	share("stream", "events.>", r.Events)
	share("service", "help", r.Help)
	for _, service := range consumerServices {
		exports += fmt.Sprintf("{ service: %q, response_type: stream }\n", service)
		imports += fmt.Sprintf("{ service: { account: SHOP, subject: %q } }\n", service)
	}
	return fmt.Sprintf("accounts {\nSHOP { jetstream: enabled, users: [%s], exports: [%s] }\nGUEST { users: [%s], imports: [%s] }\n}\n",
		users[shop], exports, users[guest], imports)
}

func userEntry(key, name string, u userRules) string {
	if u.Removed {
		return ""
	}
	return fmt.Sprintf("{ %s: %q, %s permissions { publish { %s%s }, subscribe { %s%s }, allow_responses: %t } }\n",
		key, name, list("allowed_connection_types", u.connectionTypes()),
		list("allow", u.Pub.Allow), list("deny", u.Pub.Deny), list("allow", u.Sub.Allow), list("deny", u.Sub.Deny), u.Resp != nil)
}

func (u userRules) connectionTypes() []string {
	if u.OnlyWebSocket {
		return []string{jwt.ConnectionTypeWebsocket}
	}
	return nil
}

func list(key string, values []string) string {
	if len(values) == 0 {
		return ""
	}
	return key + `: ["` + strings.Join(values, `", "`) + "\"]\n"
}
