package proxy

import (
	"crypto/tls"
	"errors"
	"net"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	natsd "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/connection"
	"vigil/internal/client/search"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsclient"
	"vigil/internal/testsupport/testenv/natsserver"
	"vigil/internal/testsupport/testenv/pki"
	"vigil/internal/testsupport/testenv/rawconn"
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

func TestLateConnectIsAwaited(t *testing.T) {
	t.Parallel()
	inVirtualTime(t, func(t *testing.T, s *fakeServer, p *running) {
		c := p.dial(t)
		awaitLine(t, c, "INFO")
		testenv.Must(t, c.Send(hello[:5]))
		time.Sleep(loginPingWait * 3 / 2) // the proxy's timer must fire in the middle of the line
		testenv.Must(t, c.Send(hello[5:]+"PING\r\n"))
		answerPings(s.accept(t))
		p.awaitLog(t, "raw: connected")
	})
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
			if testenv.All() || !c.first || c.proxy.TLSFirst { // otherwise it waits for its timeout
				wantCheck(t, c.proxy, strings.TrimPrefix(c.log, "failed: "))
			}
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

func TestStaleConnectionStaysWhileCertificatesFail(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for _, end := range []string{"the server continues", "the certificate is replaced"} {
		t.Run(end, func(t *testing.T) {
			t.Parallel()
			ca := pki.New(t)
			valid := ca.Server("127.0.0.1")
			var other atomic.Pointer[tls.Config]
			other.Store(pki.New(t).Server("127.0.0.1"))
			const info = "INFO {\"tls_required\":true}\r\n"
			a := startFake(t, info, func(nc net.Conn) net.Conn { return tls.Server(nc, valid) })
			b := startFake(t, info, func(nc net.Conn) net.Conn { return tls.Server(nc, other.Load()) })
			p := start(t, Config{Servers: a.url + "," + b.url, TLS: ca.Client(), Heartbeat: short, PausedWait: -1})
			client, server := a.login(t, p)
			a.isSilent.Store(true)
			answerPings(client)
			p.awaitLog(t, "raw: the stale connection stays open: "+b.url+" answers")
			p.awaitLog(t, "unknown authority")
			if end == "the server continues" {
				answerPings(server)
				p.events.Next(t, connection.EventResumed)
				return
			}
			other.Store(valid)
			p.awaitClients(t, 0)
			b.login(t, p)
		})
	}
}

// tryEach lets one dialer try each of the servers. It does not require TLS at first, but it trusts ca.
func tryEach(t *testing.T, ca *pki.Authority, servers ...*fakeServer) (l *serverList, lastErr error) {
	var urls []string
	for _, s := range servers {
		urls = append(urls, s.url)
	}
	l, _, err := newServerList(strings.Join(urls, ","), false)
	testenv.Must(t, err)
	d := &dialer{network: new(tcpNetwork), servers: l, tls: ca.Client(), status: newStatus()}
	for _, target := range l.targets(t.Context()) {
		found, err := d.connect(t.Context(), search.Attempt{Target: target, Connected: func() {}})
		if lastErr = err; err == nil {
			found.Close()
		}
	}
	return l, lastErr
}

func TestPlainInfoIsNotTrusted(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	cfg := ca.Server("127.0.0.1", "known.invalid")
	secure := func(info string) *fakeServer {
		return startFake(t, info, func(nc net.Conn) net.Conn { return tls.Server(nc, cfg) })
	}
	const tlsInfo = "INFO {\"tls_required\":true}\r\n"
	if _, err := tryEach(t, ca, secure(tlsInfo), startFake(t, plainInfo, nil)); !errors.Is(err, connection.ErrNoTLS) {
		t.Errorf("a server without TLS after one with TLS: %v", err)
	}
	if _, err := tryEach(t, ca, secure(tlsInfo+msg(1))); !errors.Is(err, errPlainData) {
		t.Errorf("data before the handshake: %v", err)
	}
	l, err := tryEach(t, ca, secure("INFO {\"tls_required\":true,\"connect_urls\":[\"foreign.invalid:1\",\"known.invalid:1\"]}\r\n"))
	if got := l.announced; err != nil || len(got) != 1 || got[0].Host != "known.invalid:1" {
		t.Errorf("announced: %v; %v", got, err)
	}
}

func TestAnnouncedAddressNeedsTheAnnouncersCertificate(t *testing.T) {
	l, _, err := newServerList("tls://127.0.0.1:1", false)
	testenv.Must(t, err)
	l.announce([]string{"127.0.0.2:1"}, "nats.invalid", nil)
	isRequired, announced := l.tlsFor(l.announced[0])
	if _, given := l.tlsFor(l.given[0]); !isRequired || announced != "nats.invalid" || given != "127.0.0.1" {
		t.Errorf("required: %v; names %q and %q", isRequired, announced, given)
	}
}
