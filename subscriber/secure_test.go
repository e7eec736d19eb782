package subscriber_test

import (
	"bytes"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"regexp"
	"runtime"
	"strconv"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"vigil/auth"
	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testenv/natsserver"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// The secrets of these tests. None may show anywhere.
const (
	password = "s3cret-password"
	wrong    = "s3cret-but-wrong"
)

// operator signs the users of a nats-server with JWTs.
type operator struct {
	t       testing.TB
	account nkeys.KeyPair
	opts    server.Options
}

func newOperator(t testing.TB) *operator {
	t.Helper()
	key, _ := nkeys.CreateOperator()
	account, _ := nkeys.CreateAccount()
	keyPublic, _ := key.PublicKey()
	public, _ := account.PublicKey()
	claims := jwt.NewOperatorClaims(keyPublic)
	text, err := claims.Encode(key)
	if err != nil {
		t.Fatal(err)
	}
	if claims, err = jwt.DecodeOperatorClaims(text); err != nil {
		t.Fatal(err)
	}
	accountText, err := jwt.NewAccountClaims(public).Encode(key)
	if err != nil {
		t.Fatal(err)
	}
	resolver := new(server.MemAccResolver)
	if err := resolver.Store(public, accountText); err != nil {
		t.Fatal(err)
	}
	return &operator{t, account, server.Options{TrustedOperators: []*jwt.OperatorClaims{claims}, AccountResolver: resolver}}
}

// user returns a .creds file for a new user, and its seed.
func (o *operator) user(expires time.Time) (creds, seed string) {
	o.t.Helper()
	key, _ := nkeys.CreateUser()
	public, _ := key.PublicKey()
	raw, _ := key.Seed()
	claims := jwt.NewUserClaims(public)
	if !expires.IsZero() {
		claims.Expires = expires.Unix()
	}
	text, err := claims.Encode(o.account)
	if err != nil {
		o.t.Fatal(err)
	}
	file, err := jwt.FormatUserConfig(text, raw)
	if err != nil {
		o.t.Fatal(err)
	}
	return string(file), string(raw)
}

func writeFile(t testing.TB, path, text string) string {
	t.Helper()
	if path == "" {
		path = filepath.Join(t.TempDir(), "secret")
	}
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return path
}

// secure is a nats-server that requires a login, with the right configurations for clients and some wrong ones.
type secure struct {
	name   string
	opts   server.Options
	scheme string // of the URL
	user   string // in the URL, with the @
	cfg    subscriber.Config
	// bad are configurations that are refused, by what the error says.
	bad map[string]bad
}

type bad struct {
	user string
	cfg  subscriber.Config
	auth bool // *AuthError, else *TLSError
	none bool // neither of them
}

func secureServers(t *testing.T) []secure {
	ca, stranger := pki.New(t), pki.New(t)
	key, _ := nkeys.CreateUser()
	public, _ := key.PublicKey()
	seed, _ := key.Seed()
	other, _ := nkeys.CreateUser()
	otherSeed, _ := other.Seed()
	otherSeedFile := writeFile(t, "", string(otherSeed))
	op, otherOp := newOperator(t), newOperator(t)
	creds, _ := op.user(time.Time{})
	otherCreds, _ := otherOp.user(time.Time{})
	otherCredsFile := writeFile(t, "", otherCreds)
	expired, _ := op.user(time.Now().Add(-time.Hour))
	users := server.Options{Username: "joe", Password: password}
	withTLS := func(o server.Options, change func(*server.Options, *tls.Config)) server.Options {
		o.TLS, o.TLSConfig = true, ca.Server("127.0.0.1")
		if change != nil {
			change(&o, o.TLSConfig)
		}
		return o
	}
	verify := func(_ *server.Options, c *tls.Config) {
		c.ClientAuth, c.ClientCAs = tls.RequireAndVerifyClientCert, ca.Pool()
	}
	first := func(o *server.Options, _ *tls.Config) { o.TLSHandshakeFirst = true }
	trusting := subscriber.Config{TLS: ca.Client()}
	with := func(method auth.Method) subscriber.Config { return subscriber.Config{Auth: method} }
	certified := func(by *pki.Authority) subscriber.Config {
		return subscriber.Config{TLS: &tls.Config{RootCAs: ca.Pool(), Certificates: []tls.Certificate{by.Issue("joe")}}}
	}
	return []secure{
		{name: "password in the URL", opts: users, user: "joe:" + password + "@", bad: map[string]bad{
			"wants credentials and got none": {auth: true},
			"check the user and password in": {auth: true, user: "joe:" + wrong + "@"},
			"check the token in the URL":     {auth: true, user: wrong + "@"},
		}},
		{name: "password", opts: users, cfg: with(auth.Password("joe", password)), bad: map[string]bad{
			`check the password of user "joe"`: {auth: true, cfg: with(auth.Password("joe", wrong))},
		}},
		{name: "token in the URL", opts: server.Options{Authorization: password}, user: password + "@"},
		{name: "token", opts: server.Options{Authorization: password}, cfg: with(auth.Token(password)), bad: map[string]bad{
			"check the token": {auth: true, cfg: with(auth.Token(wrong))},
		}},
		{name: "nkey", opts: server.Options{Nkeys: []*server.NkeyUser{{Nkey: public}}},
			cfg: with(auth.NKey(writeFile(t, "", string(seed)))), bad: map[string]bad{
				"check the seed file " + otherSeedFile: {auth: true, cfg: with(auth.NKey(otherSeedFile))},
				"cannot use the seed file /nowher":     {auth: true, cfg: with(auth.NKey("/nowhere"))},
				"found no seed":                        {auth: true, cfg: with(auth.NKey(writeFile(t, "", "rubbish")))},
			}},
		{name: "creds", opts: op.opts, cfg: with(auth.Credentials(writeFile(t, "", creds))), bad: map[string]bad{
			"check the credentials file " + otherCredsFile: {auth: true, cfg: with(auth.Credentials(otherCredsFile))},
			"whose JWT expired at":                         {auth: true, cfg: with(auth.Credentials(writeFile(t, "", expired)))},
			"no credentials; want a .cred":                 {auth: true, cfg: with(auth.Credentials(writeFile(t, "", creds[:100])))},
		}},
		{name: "TLS by URL", opts: withTLS(server.Options{}, nil), scheme: "tls", cfg: trusting, bad: map[string]bad{
			"is the CA that signed":              {},
			"is the CA that signed the broker's": {cfg: subscriber.Config{TLS: stranger.Client()}},
		}},
		{name: "TLS by the server", opts: withTLS(server.Options{}, nil), cfg: trusting},
		{name: "TLS allowed", opts: withTLS(server.Options{}, func(o *server.Options, _ *tls.Config) { o.AllowNonTLS = true }), scheme: "tls", cfg: trusting},
		{name: "client certificate", opts: withTLS(server.Options{}, verify), scheme: "tls", cfg: certified(ca), bad: map[string]bad{
			"the broker may want a client certificate": {cfg: trusting},
			"certificate, or another one":              {cfg: certified(stranger)},
		}},
		{name: "client certificate, TLS 1.2", scheme: "tls", cfg: certified(ca), opts: withTLS(server.Options{}, func(o *server.Options, c *tls.Config) {
			verify(o, c)
			c.MaxVersion = tls.VersionTLS12
		}), bad: map[string]bad{"the broker may want a client certificate": {cfg: trusting}}},
		{name: "handshake first", opts: withTLS(server.Options{}, first), scheme: "tls",
			cfg: subscriber.Config{TLS: ca.Client(), TLSFirst: true}, bad: map[string]bad{
				"as with a broker that wants TLS first": {cfg: trusting, none: true},
			}},
		{name: "handshake first, or not", scheme: "tls", cfg: trusting, opts: withTLS(server.Options{}, func(o *server.Options, _ *tls.Config) {
			o.TLSHandshakeFirst, o.TLSHandshakeFirstFallback = true, 50*time.Millisecond
		})},
		{name: "TLS and creds", opts: withTLS(op.opts, nil), scheme: "tls",
			cfg: subscriber.Config{TLS: ca.Client(), Auth: auth.Credentials(writeFile(t, "", creds))}, bad: map[string]bad{
				"wants credentials and got none": {auth: true, cfg: trusting},
			}},
	}
}

// secrets matches the passwords, the seed of a user and a JWT. It does not match the letters of a seed within a server
// ID.
var secrets = regexp.MustCompile(`s3cret|\bSUA|\beyJ`)

// Every kind of login works on the first connection and on the next one, for
// messages in both directions. A wrong one ends with an error that names the
// thing to check. No error or event contains a secret.
func TestSecureServers(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	for _, tc := range secureServers(t) {
		t.Run(tc.name, func(t *testing.T) {
			t.Parallel()
			s := natsserver.Start(t, tc.opts)
			port := portOf(s)
			scheme := tc.scheme
			if scheme == "" {
				scheme = "nats"
			}
			url := func(user string) string { return scheme + "://" + user + "127.0.0.1:" + strconv.Itoa(port) }
			var told lockedBuffer
			ev := new(eventlog.Log)
			cfg := tc.cfg
			cfg.OnEvent, cfg.Logger = ev.Add, slog.New(slog.NewTextHandler(&told, nil))
			sub := connect(t, url(tc.user), cfg)
			pub := connectPublisher(t, url(tc.user), publisher.Config{Auth: cfg.Auth, TLS: cfg.TLS, TLSFirst: cfg.TLSFirst})
			all, err := sub.Subscribe("a.>")
			if err != nil {
				t.Fatal(err)
			}
			check := func() {
				t.Helper()
				flush(t, sub)
				flushAgain(t, pub)
				if err := pub.Publish(within(t), "a.b", []byte("hello")); err != nil {
					t.Fatal(err)
				}
				if m := take(t, all, 1)[0]; string(m.Data) != "hello" {
					t.Fatalf("%q", m.Data)
				}
				if version := sub.Status().TLS; (version != "") != (tc.cfg.TLS != nil) {
					t.Errorf("status has TLS %q", version)
				}
				if tcp := sub.Status().TCP; runtime.GOOS == "linux" && (!tcp.Known || tcp.RTT <= 0 || tcp.Sent <= 0) {
					t.Errorf("no TCP data: %+v", tcp)
				}
			}
			check()
			natsserver.Stop(s)
			tc.opts.Port = port
			natsserver.Start(t, tc.opts)
			ev.Next(t, subscriber.EventResumed)
			check()
			for want, b := range tc.bad {
				user := b.user
				if user == "" && !b.auth {
					user = tc.user
				}
				b.cfg.Logger = cfg.Logger
				if !b.none { // that error is the default timeout
					b.cfg.AttemptTimeout = testenv.Patience
				}
				_, err := subscriber.Connect(within(t), url(user), b.cfg)
				if err == nil {
					t.Errorf("%s: let in", want)
					continue
				}
				fmt.Fprintf(&told, "%v %+v %#v", err, err, err)
				if !strings.Contains(err.Error(), want) {
					t.Errorf("%v\nwant %s", err, want)
				}
				_, isAuth := errors.AsType[*subscriber.AuthError](err)
				_, isTLS := errors.AsType[*subscriber.TLSError](err)
				if isAuth != b.auth || isTLS == (b.auth || b.none) {
					t.Errorf("%s: AuthError %v, TLSError %v", want, isAuth, isTLS)
				}
			}
			fmt.Fprintf(&told, "%v %+v %+v %+v", sub.Status(), sub.Status(), cfg, sub.Stats())
			sub.Close()
			if at := secrets.FindStringIndex(told.String()); at != nil {
				t.Errorf("told: …%.200s", told.String()[max(0, at[0]-100):])
			}
		})
	}
}

// The next connection uses credentials that were renewed on disk.
func TestCredentialsAreRenewed(t *testing.T) {
	t.Parallel()
	op := newOperator(t)
	s := natsserver.Start(t, op.opts)
	creds, _ := op.user(time.Time{})
	path := writeFile(t, "", creds)
	ev, way := new(eventlog.Log), new(severed)
	sub := connect(t, urlOf(s), subscriber.Config{Auth: auth.Credentials(path), OnEvent: ev.Add, Dial: way.dial,
		RetryCap: 100 * time.Millisecond})
	flush(t, sub)
	creds, _ = op.user(time.Now().Add(-time.Hour))
	writeFile(t, path, creds)
	way.cut()
	op.renew(path, ev)
	flush(t, sub)
}

// If the JWT of a user expires during a connection, the client reports it. It reconnects with renewed credentials.
func TestExpiredCredentialsAreRenewed(t *testing.T) {
	testenv.NeedAll(t)
	t.Parallel()
	op := newOperator(t)
	s := natsserver.Start(t, op.opts)
	creds, _ := op.user(time.Now().Add(10 * time.Second))
	path := writeFile(t, "", creds)
	ev := new(eventlog.Log)
	sub := connect(t, urlOf(s), subscriber.Config{Auth: auth.Credentials(path), OnEvent: ev.Add})
	flush(t, sub)
	lost := ev.Next(t, subscriber.EventLost)
	want := "the broker says 'User Authentication Expired'; check the credentials file " + path
	if lost.Loss.Cause != subscriber.CauseAuth || !strings.Contains(lost.Loss.Error(), want) {
		t.Errorf("%v, want %s", lost, want)
	}
	op.renew(path, ev)
	flush(t, sub)
}

// renew waits until a client is refused because its JWT has expired. It then writes new credentials to path, and waits
// until the client has reconnected.
func (o *operator) renew(path string, ev *eventlog.Log) {
	t := o.t
	t.Helper()
	for {
		retry := ev.Next(t, subscriber.EventRetrying)
		if e, ok := errors.AsType[*subscriber.AuthError](retry.Err); ok {
			if !strings.Contains(e.Error(), "whose JWT expired at ") {
				t.Error(e)
			}
			break
		}
	}
	creds, _ := o.user(time.Time{})
	writeFile(t, path, creds)
	ev.Next(t, subscriber.EventResumed)
}

// This broker has neither a login nor TLS. A client with credentials can connect, and does not send them, because the
// broker did not ask. A client that requires TLS cannot connect.
func TestSecureClientOfVigil(t *testing.T) {
	t.Parallel()
	b, err := broker.Start(broker.Config{Port: broker.RandomPort})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := b.Shutdown(within(t)); err != nil {
			t.Error(err)
		}
	})
	creds, _ := newOperator(t).user(time.Time{})
	for _, method := range []auth.Method{auth.Password("joe", password), auth.Token(password), auth.Credentials(writeFile(t, "", creds))} {
		sub := connect(t, b.URL(), subscriber.Config{Auth: method})
		flush(t, sub)
	}
	for _, tc := range []struct {
		url string
		cfg subscriber.Config
	}{
		{strings.Replace(b.URL(), "nats://", "tls://joe:"+password+"@", 1), subscriber.Config{}},
		{b.URL(), subscriber.Config{TLS: new(tls.Config)}},
	} {
		if _, err := subscriber.Connect(within(t), tc.url, tc.cfg); !errors.Is(err, subscriber.ErrNoTLS) {
			t.Errorf("%v", err)
		}
	}
	if _, err := subscriber.Connect(within(t), b.URL(), subscriber.Config{TLSFirst: true}); err == nil || !strings.Contains(err.Error(), "use TLS first only if") {
		t.Errorf("%v", err)
	}
}

// lockedBuffer is a bytes.Buffer that can be used concurrently.
type lockedBuffer struct {
	mu  sync.Mutex
	buf bytes.Buffer
}

func (b *lockedBuffer) Write(p []byte) (int, error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.Write(p)
}

func (b *lockedBuffer) String() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.buf.String()
}

// The client discovers the other servers of a cluster over TLS, and uses them with TLS and with the same credentials.
// They are announced by IP address, and the certificate is for the name in the URL.
func TestDiscoveredServersAreSecure(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	opts := server.Options{Username: "joe", Password: password, TLS: true, TLSConfig: ca.Server("localhost")}
	servers := natsserver.StartCluster(t, opts, opts)
	one, two := servers[0], servers[1]
	ev := new(eventlog.Log)
	sub := connect(t, "tls://localhost:"+strconv.Itoa(portOf(one)), subscriber.Config{
		Auth: auth.Password("joe", password), TLS: ca.Client(), OnEvent: ev.Add, RetryCap: 100 * time.Millisecond})
	flush(t, sub)
	natsserver.Stop(one)
	if e := ev.Next(t, subscriber.EventResumed); e.Server != "tls://127.0.0.1:"+strconv.Itoa(portOf(two)) {
		t.Errorf("resumed with %s", e.Server)
	}
	flush(t, sub)
	if version := sub.Status().TLS; version == "" {
		t.Error("in plain text")
	}
}

// If Dial returns a TLS connection, the client still has the TCP data of its socket.
func TestTLSByDial(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	s := natsserver.Start(t, server.Options{TLS: true, TLSConfig: ca.Server("127.0.0.1"), TLSHandshakeFirst: true})
	sub := connect(t, "tls"+strings.TrimPrefix(urlOf(s), "nats"), subscriber.Config{Dial: (&tls.Dialer{Config: ca.Client()}).DialContext})
	flush(t, sub)
	if status := sub.Status(); status.TLS == "" || runtime.GOOS == "linux" && !status.TCP.Known {
		t.Errorf("%+v", status)
	}
}
