//go:build slow

package proxy

import (
	"crypto/tls"
	"errors"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testenv/rawconn"
	"vigil/internal/testkit/pki"
)

func newKey(t *testing.T, create func() (nkeys.KeyPair, error)) (key nkeys.KeyPair, public string) {
	key = testenv.MustGet[nkeys.KeyPair](t)(create())
	return key, testenv.MustGet[string](t)(key.PublicKey())
}

func TestLoginsPassThrough(t *testing.T) {
	t.Parallel()
	text := testenv.MustGet[string](t)
	operator, operatorID := newKey(t, nkeys.CreateOperator)
	account, accountID := newKey(t, nkeys.CreateAccount)
	user, userID := newKey(t, nkeys.CreateUser)
	stranger, _ := newKey(t, nkeys.CreateUser)
	accounts := new(natsd.MemAccResolver)
	testenv.Must(t, accounts.Store(accountID, text(jwt.NewAccountClaims(accountID).Encode(operator))))
	userJWT := text(jwt.NewUserClaims(userID).Encode(account))
	getJWT := func() (string, error) { return userJWT, nil }
	for name, c := range map[string]struct {
		server       *natsd.Options
		right, wrong nats.Option
	}{
		"password": {&natsd.Options{Username: "u", Password: "secret1"}, nats.UserInfo("u", "secret1"), nats.UserInfo("u", "secret2")},
		"token":    {&natsd.Options{Authorization: "secret1"}, nats.Token("secret1"), nats.Token("secret2")},
		"NKey":     {&natsd.Options{Nkeys: []*natsd.NkeyUser{{Nkey: userID}}}, nats.Nkey(userID, user.Sign), nats.Nkey(userID, stranger.Sign)},
		"JWT":      {&natsd.Options{TrustedKeys: []string{operatorID}, AccountResolver: accounts}, nats.UserJWT(getJWT, user.Sign), nats.UserJWT(getJWT, stranger.Sign)},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			c.server.AuthTimeout = 60
			p := start(t, Config{Servers: "nats://u:secret3@" + natsserver.Start(t, *c.server).Addr().String()})
			wantEcho(t, connect(t, p.url, c.right))
			if _, err := natsclient.Connect(p.url, c.wrong); !errors.Is(err, nats.ErrAuthorization) {
				t.Errorf("wrong login: %v", err)
			}
			p.awaitLog(t, "failed: server error: 'Authorization Violation'")
			p.awaitLog(t, "the login in the server's URL is not used")
			_, ready := p.get("readyz")
			_, metrics := p.get("metrics")
			if all := p.log() + ready + metrics; strings.Contains(all, "secret") || strings.Contains(all, userJWT[len(userJWT)-20:]) {
				t.Errorf("a secret in\n%s", all)
			}
		})
	}
}

func TestTLS(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	withCertificate := ca.Client()
	withCertificate.Certificates = []tls.Certificate{ca.Issue("client")}
	for name, c := range map[string]struct {
		proxy                     Config
		plain, first, wantsClient bool   // the server's settings
		log                       string // empty if it works
	}{
		"after INFO":            {proxy: Config{TLS: ca.Client()}},
		"first":                 {proxy: Config{TLS: ca.Client(), TLSFirst: true}, first: true},
		"client certificate":    {proxy: Config{TLS: withCertificate}, wantsClient: true},
		"no client certificate": {proxy: Config{TLS: ca.Client()}, wantsClient: true, log: "failed: TLS failed"},
		"unknown CA":            {proxy: Config{TLS: pki.New(t).Client()}, log: "certificate signed by unknown authority"},
		"only the server first": {proxy: Config{TLS: ca.Client()}, first: true, log: "--tlsfirst"},
		"only the proxy first":  {proxy: Config{TLS: ca.Client(), TLSFirst: true}, log: "the answer is not TLS"},
		"the server has no TLS": {proxy: Config{TLS: ca.Client()}, plain: true, log: "does not offer TLS"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			o := natsd.Options{TLSTimeout: 60, TLSHandshakeFirst: c.first, TLSVerify: c.wantsClient}
			if !c.plain {
				o.TLSConfig = ca.Server("127.0.0.1")
			}
			if c.wantsClient {
				o.TLSConfig.ClientAuth, o.TLSConfig.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
			}
			c.proxy.Servers = natsserver.Start(t, o).Addr().String()
			wantCheck(t, c.proxy, strings.TrimPrefix(c.log, "failed: "))
			p := start(t, c.proxy)
			if c.log == "" {
				wantEcho(t, connect(t, p.url))
				return
			}
			testenv.Must(t, rawconn.Dial(t, p.url).Send(hello+"PING\r\n"))
			p.awaitLog(t, c.log)
			if n := p.Clients(); n > 0 {
				t.Errorf("%d clients", n)
			}
		})
	}
}

// wantCheck checks the only server of cfg. An empty reason means that it must work.
func wantCheck(t *testing.T, cfg Config, reason string) {
	t.Helper()
	loss := testenv.MustGet[[]CheckResult](t)(Check(t.Context(), cfg))[0].Loss
	if (loss == nil) != (reason == "") || loss != nil && !strings.Contains(loss.Error(), reason) {
		t.Errorf("Check returns %v, want %q", loss, reason)
	}
}

func TestCheckNeedsNoLoginButRoom(t *testing.T) {
	t.Parallel()
	wantCheck(t, Config{Servers: natsserver.Start(t, natsd.Options{Authorization: "secret"}).ClientURL()}, "")
	full := natsserver.Start(t, natsd.Options{MaxConn: 1})
	connect(t, full.ClientURL())
	wantCheck(t, Config{Servers: full.ClientURL()}, "maximum connections")
	wantCheck(t, Config{Servers: full.ClientURL(), Listen: full.Addr().String()}, "own address")
}
