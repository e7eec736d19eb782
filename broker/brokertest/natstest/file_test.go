//go:build slow

package natstest_test

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"runtime"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/pki"
)

// production is the configuration of a production server. Its ports may be in use on this machine, and
// a test must not join its cluster.
const production = `
listen: 0.0.0.0:4222
http: 8222
pid_file: "/nonexistent/nats.pid"
max_payload: 2048
jetstream { store_dir: "/nonexistent/jetstream" }
cluster { name: prod, listen: 0.0.0.0:6222, routes: ["REFUSING"] }
leafnodes { remotes: [{ url: "REFUSING" }] }
tls { cert_file: "CERT", key_file: "KEY", verify: true }
authorization {
  users: [
    { user: ann, password: secret, permissions: { publish: "orders.>", subscribe: [">"] } }
    { user: bob, password: secret }
  ]
}
`

func write(t *testing.T, file, text string) {
	t.Helper()
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
}

// A test can use the configuration file of production. It reaches nothing outside of the test, and can
// be changed while clients are connected.
func TestFile(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	ca := pki.New(t)
	cert, key := ca.Write(ca.Issue("nats.example.com"))
	conf := strings.NewReplacer("CERT", cert, "KEY", key, "REFUSING", testenv.RefusingURL(t)).Replace(production)
	write(t, file, conf)
	b := natstest.Start(t, natstest.Config{File: file, User: "bob", Password: "secret"})
	s := natstest.Server(t, b)
	if s.ClusterAddr() != nil || s.MonitorAddr() != nil || s.NumLeafNodes() != 0 || !s.JetStreamEnabled() {
		t.Errorf("cluster %v, monitor %v, leaf nodes %d, JetStream %t", s.ClusterAddr(), s.MonitorAddr(), s.NumLeafNodes(), s.JetStreamEnabled())
	}
	refused := make(chan error, 16)
	closed := make(chan string, 16)
	join := func(user string) *nats.Conn {
		nc, err := natsclient.Connect(b.URL(), nats.Name(user), nats.UserInfo(user, "secret"), nats.NoReconnect(),
			nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }),
			nats.ClosedHandler(func(*nats.Conn) { closed <- user }))
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(nc.Close)
		return nc
	}
	ann, bob := join("ann"), join("bob")
	if ann.MaxPayload() != 2048 {
		t.Errorf("the payload is limited to %d bytes", ann.MaxPayload())
	}
	if err := ann.Publish("prices", nil); err != nil {
		t.Fatal(err)
	}
	if err := <-refused; !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("published to a subject that is not allowed: %v", err)
	}

	write(t, file, strings.ReplaceAll(conf, "user: ann", "user: eve"))
	natstest.Reload(t, b, func(o *server.Options) { o.MaxPayload = 4096 })
	if user := <-closed; user != "ann" {
		t.Errorf("the connection of %s was closed; want only ann's", user)
	}
	b.Publish(t, "prices", nil) // as bob
	if err := bob.FlushTimeout(testenv.Patience); err != nil {
		t.Errorf("bob's connection was closed: %v", err)
	}
	b.Restart(t)
	if got := join("eve").MaxPayload(); got != 4096 {
		t.Errorf("after the restart the payload is limited to %d bytes", got)
	}
	if natstest.Server(t, b) == s {
		t.Error("the server is still the old one after the restart")
	}
}

// inDir writes files into a new directory, and returns the name of its nats.conf.
func inDir(t *testing.T, files map[string]string) string {
	t.Helper()
	dir := t.TempDir()
	for name, text := range files {
		file := filepath.Join(dir, name)
		testenv.Must(t, os.MkdirAll(filepath.Dir(file), 0o700))
		write(t, file, text)
	}
	return filepath.Join(dir, "nats.conf")
}

func TestLoginsOfAFileStay(t *testing.T) {
	t.Parallel()
	key := testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreateUser())
	public := testenv.MustGet[string](t)(key.PublicKey())
	user := nats.UserInfo("ann", "right")
	for conf, login := range map[string]nats.Option{
		`authorization { token: right }`:                                                            nats.Token("right"),
		`authorization { user: ann, password: right }`:                                              user,
		`accounts { A { users: [{user: ann, pass: right}] } }`:                                      user,
		`authorization { users: [{user: ann, pass: right, allowed_connection_types: [STANDARD]}] }`: user,
		`authorization { users: [{nkey: ` + public + `}] }`:                                         nats.Nkey(public, key.Sign),
	} {
		for _, kit := range []brokertest.Config{{}, {Token: "wrong"}, {User: "ann", Password: "wrong"}} {
			b := natstest.Start(t, natstest.Config{File: inDir(t, map[string]string{"nats.conf": conf}), Config: kit})
			if nc, err := natsclient.Connect(b.URL(), nats.Token(kit.Token), nats.UserInfo(kit.User, kit.Password)); err == nil {
				nc.Close()
				t.Errorf("%s admits the login of %+v", conf, kit)
			}
			testenv.MustGet[*nats.Conn](t)(natsclient.Connect(b.URL(), login)).Close()
		}
	}
}

// The certificates, variables and included files of ignored settings need not exist. All others work.
func TestFileOfAnotherMachine(t *testing.T) {
	t.Parallel()
	const conf = `{
  server_name: $NATSTEST_POD
  ROUTE_PASSWORD: $NATSTEST_SECRET
  KEYS = { cert_file: /absent/cert.pem, key_file: /absent/key.pem }
  LIMIT: 2KB
  max_payload: $LIMIT
  TLS: $KEYS
  https: 8222
  ocsp: true
  cluster { port: $NATSTEST_PORT, tls: $KEYS, authorization { user: r, password: $ROUTE_PASSWORD } }
  gateway { include absent/gateways.conf }
  leafnodes { remotes: [{ url: $NATSTEST_HUB, credentials: /absent/leaf.creds }] }
  mqtt { port: 1883, tls: $KEYS }
  jetstream { store_dir: $NATSTEST_DIR, key: $NATSTEST_KEY, domain: shop, max_file_store: 100TB }
  authorization { include "logins/users.conf" }
}`
	const users = `
READER = { publish: { deny: ">" } }
timeout: 30.0
users: [{ user: ann, password: "a\"b\\c $d", permissions: $READER }]
include ../more.conf`
	file := inDir(t, map[string]string{"nats.conf": conf, "logins/users.conf": users, "more.conf": "default_permissions {}"})
	b := natstest.Start(t, natstest.Config{File: file})
	refused := make(chan error, 1)
	nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(b.URL(), nats.UserInfo("ann", `a"b\c $d`),
		nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err })))
	defer nc.Close()
	if domain := natstest.Server(t, b).JetStreamConfig().Domain; nc.MaxPayload() != 2048 || domain != "shop" {
		t.Errorf("the payload is limited to %d bytes, and the domain is %q", nc.MaxPayload(), domain)
	}
	testenv.Must(t, nc.Publish("a", nil))
	if err := testenv.Await(t, "the refusal", refused); !errors.Is(err, nats.ErrPermissionViolation) {
		t.Error(err)
	}
}

// A resolver gets its accounts from the file, or from a copy of its directory.
func TestResolverOfAFile(t *testing.T) {
	t.Parallel()
	newKey := func(create func() (nkeys.KeyPair, error)) (nkeys.KeyPair, string) {
		key := testenv.MustGet[nkeys.KeyPair](t)(create())
		return key, testenv.MustGet[string](t)(key.PublicKey())
	}
	must := testenv.MustGet[string](t)
	operatorKey, operator := newKey(nkeys.CreateOperator)
	_, system := newKey(nkeys.CreateAccount)
	accountKey, account := newKey(nkeys.CreateAccount)
	userKey, user := newKey(nkeys.CreateUser)
	web := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) { t.Errorf("the server has requested %s", r.URL) }))
	t.Cleanup(web.Close)
	claims := jwt.NewOperatorClaims(operator)
	claims.SystemAccount = system
	claims.AccountServerURL = web.URL
	accountJWT := must(jwt.NewAccountClaims(account).Encode(operatorKey))
	common := fmt.Sprintf("operator: %s\nresolver_preload { %s: %s", must(claims.Encode(operatorKey)), system, must(jwt.NewAccountClaims(system).Encode(operatorKey)))
	preloaded := fmt.Sprintf("%s, %s: %s }\n", common, account, accountJWT)
	stored := filepath.Dir(inDir(t, map[string]string{account + ".jwt": accountJWT}))
	login := nats.UserJWTAndSeed(must(jwt.NewUserClaims(user).Encode(accountKey)), string(testenv.MustGet[[]byte](t)(userKey.Seed())))

	for _, conf := range []string{
		preloaded,
		preloaded + fmt.Sprintf("resolver: URL(%s/)\nresolver_tls { ca_file: /absent/ca.pem }", web.URL),
		preloaded + fmt.Sprintf("resolver { type: full, dir: %q }", filepath.Join(stored, "absent")),
		common + fmt.Sprintf(" }\nresolver { type: full, dir: %q }", stored),
	} {
		b := natstest.Start(t, natstest.Config{File: inDir(t, map[string]string{"nats.conf": conf})})
		b.Restart(t)
		testenv.MustGet[*nats.Conn](t)(natsclient.Connect(b.URL(), login)).Close()
	}
	if files, err := os.ReadDir(stored); len(files) != 1 || err != nil {
		t.Errorf("the resolver's directory has %v, %v", files, err)
	}
}

// failing is a testing.TB that records an error and does not fail the test.
type failing struct {
	testing.TB
	text string
}

func (f *failing) Fatalf(format string, args ...any) {
	f.text = fmt.Sprintf(format, args...)
	runtime.Goexit()
}

// An invalid file fails the test, with the place of the mistake. So does a file that lacks a part of its logins.
func TestWrongFile(t *testing.T) {
	for conf, want := range map[string]string{
		"max_payload: many":                      "nats.conf:1:",
		"port: $NATSTEST_PORT\n\nmax_payloud: 5": `nats.conf:3: unknown field "max_payloud"`,
		"\ninclude other.conf":                   "other.conf:2: unknown field",
		"a: [":                                   "nats.conf: Parse error on line 1",
		"\nauthorization { token: $NATSTEST_TOKEN }":                                          "nats.conf:2: the test needs the environment variable NATSTEST_TOKEN",
		"authorization { include absent.conf }":                                               "absent.conf:1: the test needs this file",
		"include " + strings.Repeat("../", 99) + "x":                                          "leads above the root directory",
		"authorization { token: $NATSTEST_TOKEN }\ncluster { authorization: $authorization }": "NATSTEST_TOKEN",
	} {
		file := inDir(t, map[string]string{"nats.conf": conf, "other.conf": "\nunknown: 1"})
		r := &failing{TB: t}
		done := make(chan struct{})
		go func() { // ends when Start fails
			defer close(done)
			natstest.Start(r, natstest.Config{File: file})
		}()
		<-done
		if !strings.Contains(r.text, "Config.File: "+filepath.Dir(file)) || !strings.Contains(r.text, want) {
			t.Errorf("%q: got %q, want %q", conf, r.text, want)
		}
	}
}

// The kit ignores TLS, so the name of a certificate's user is its whole login, as the manual says.
func TestCertificateUserLogsInByName(t *testing.T) {
	t.Parallel()
	file := filepath.Join(t.TempDir(), "nats.conf")
	write(t, file, `
tls { cert_file: "/nonexistent/cert", key_file: "/nonexistent/key", verify_and_map: true }
authorization { users: [{ user: "CN=admin" }] }
`)
	b := natstest.Start(t, natstest.Config{File: file})
	for user, want := range map[string]error{"CN=admin": nil, "CN=other": nats.ErrAuthorization, "": nats.ErrAuthorization} {
		nc, err := natsclient.Connect(b.URL(), nats.UserInfo(user, ""))
		if err == nil {
			nc.Close()
		}
		if !errors.Is(err, want) {
			t.Errorf("user %q: got %v, want %v", user, err, want)
		}
	}
}
