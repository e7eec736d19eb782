package login_test

import (
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	stock "github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testsupport/testenv"
	"vigil/internal/testsupport/testenv/natsclient"
)

// authority is an operator with two accounts.
type authority struct {
	t                       *testing.T
	operator                nkeys.KeyPair
	account, role, stranger nkeys.KeyPair
	operatorJWT, system     string
	accounts                login.Memory
}

func newAuthority(t *testing.T, revoked string) *authority {
	t.Helper()
	key, text := testenv.MustGet[nkeys.KeyPair](t), testenv.MustGet[string](t)
	a := &authority{
		t: t, operator: key(nkeys.CreateOperator()), account: key(nkeys.CreateAccount()),
		role: key(nkeys.CreateAccount()), stranger: key(nkeys.CreateAccount()), accounts: make(login.Memory),
	}
	operator := jwt.NewOperatorClaims(text(a.operator.PublicKey()))
	a.operatorJWT = text(operator.Encode(a.operator))

	account := jwt.NewAccountClaims(text(a.account.PublicKey()))
	account.Name = "shop"
	account.Limits.DisallowBearer = false
	account.Tags.Add("country:de")
	account.RevokeAt(revoked, time.Now().Add(time.Hour))
	role := jwt.NewUserScope()
	role.Key, role.Role = text(a.role.PublicKey()), "clerk"
	role.Template.Pub.Allow.Add("orders.{{tag(region)}}.{{name()}}", "{{account-tag(country)}}.>", "{{tag(none)}}.x")
	role.Template.Sub.Deny.Add("{{account-name()}}.secret")
	account.SigningKeys.AddScopedSigner(role)
	a.accounts[account.Subject] = text(account.Encode(a.operator))

	system := jwt.NewAccountClaims(text(key(nkeys.CreateAccount()).PublicKey()))
	a.accounts[system.Subject], a.system = text(system.Encode(a.operator)), system.Subject

	// An account that is signed by its own key, not by an operator.
	alone := jwt.NewAccountClaims(text(a.stranger.PublicKey()))
	a.accounts[alone.Subject] = text(alone.Encode(a.stranger))
	return a
}

// add creates an account, and returns its key.
func (a *authority) add(change func(*jwt.AccountClaims)) nkeys.KeyPair {
	a.t.Helper()
	key, text := testenv.MustGet[nkeys.KeyPair](a.t)(nkeys.CreateAccount()), testenv.MustGet[string](a.t)
	account := jwt.NewAccountClaims(text(key.PublicKey()))
	change(account)
	a.accounts[account.Subject] = text(account.Encode(a.operator))
	return key
}

// user returns a JWT for the user with the given key.
func (a *authority) user(key, signer nkeys.KeyPair, change func(*jwt.UserClaims)) string {
	a.t.Helper()
	text := testenv.MustGet[string](a.t)
	u := jwt.NewUserClaims(text(key.PublicKey()))
	u.Name = "ann"
	if signer == a.role {
		u.IssuerAccount = text(a.account.PublicKey())
		u.UserPermissionLimits = jwt.UserPermissionLimits{}
	}
	if change != nil {
		change(u)
	}
	return text(u.Encode(signer))
}

// TestJWT connects the same users to Vigil and to nats-server, with the same operator and accounts.
// Both must accept the same users, with the same name and permissions.
func TestJWT(t *testing.T) {
	t.Parallel()
	key, other := newKey(t), newKey(t)
	revoked := newKey(t)
	gone := testenv.MustGet[string](t)(revoked.PublicKey())
	a := newAuthority(t, gone)
	judge := newKey(t)
	callout := a.add(func(c *jwt.AccountClaims) {
		c.Authorization.AuthUsers.Add(testenv.MustGet[string](t)(judge.PublicKey()))
	})
	proxied := testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreateAccount())
	closed := a.add(func(c *jwt.AccountClaims) { c.Limits.Conn = -7 })
	silent := a.add(func(c *jwt.AccountClaims) {
		c.Limits.Payload = 0
		role := jwt.NewUserScope()
		role.Key, role.Template.ProxyRequired = testenv.MustGet[string](t)(proxied.PublicKey()), true
		c.SigningKeys.AddScopedSigner(role)
	})
	stockURL := a.startStock()
	operator, err := login.NewOperator(a.accounts, a.operatorJWT)
	if err != nil {
		t.Fatal(err)
	}
	b := start(t, broker.Config{Login: operator})
	for _, c := range []struct {
		name   string
		jwt    string
		signer nkeys.KeyPair
		in     bool
	}{
		{"a user", a.user(key, a.account, nil), key, true},
		{"limited", a.user(key, a.account, func(u *jwt.UserClaims) {
			u.Pub.Allow.Add("x")
			u.Sub.Deny.Add("y")
			u.Resp = &jwt.ResponsePermission{MaxMsgs: 2, Expires: time.Minute}
		}), key, true},
		{"in a role", a.user(key, a.role, func(u *jwt.UserClaims) { u.Tags.Add("region:eu", "region:us") }), key, true},
		{"in a role, without the tag", a.user(key, a.role, nil), key, true},
		{"in a role, with permissions of its own", a.user(key, a.role, func(u *jwt.UserClaims) { u.Pub.Allow.Add(">") }), key, false},
		{"signed by another key", a.user(key, a.account, nil), other, false},
		{"bearer", a.user(key, a.account, func(u *jwt.UserClaims) { u.BearerToken = true }), other, true},
		{"expired", a.user(key, a.account, func(u *jwt.UserClaims) { u.Expires = time.Now().Add(-time.Minute).Unix() }), key, false},
		{"revoked", a.user(revoked, a.account, nil), revoked, false},
		{"of an account without a trusted operator", a.user(key, a.stranger, nil), key, false},
		{"of an account that is unknown", a.user(key, testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreateAccount()), nil), key, false},
		{"only for WebSocket", a.user(key, a.account, func(u *jwt.UserClaims) { u.AllowedConnectionTypes.Add("WEBSOCKET") }), key, false},
		{"from here", a.user(key, a.account, func(u *jwt.UserClaims) { u.Src.Add("127.0.0.0/8") }), key, true},
		{"from elsewhere", a.user(key, a.account, func(u *jwt.UserClaims) { u.Src.Add("10.0.0.0/8") }), key, false},
		{"for WebSocket and others, in small letters", a.user(key, a.account, func(u *jwt.UserClaims) { u.AllowedConnectionTypes.Add("websocket", "standard") }), key, true},
		{"at no time", a.user(key, a.account, func(u *jwt.UserClaims) { u.Times = []jwt.TimeRange{{Start: "12:00:00", End: "12:00:00"}} }), key, false},
		{"through a proxy", a.user(key, a.account, func(u *jwt.UserClaims) { u.ProxyRequired = true }), key, false},
		{"in a role, through a proxy", a.user(key, proxied, func(u *jwt.UserClaims) {
			u.IssuerAccount, u.UserPermissionLimits = testenv.MustGet[string](t)(silent.PublicKey()), jwt.UserPermissionLimits{}
		}), key, false},
		{"of an account with an auth callout", a.user(key, callout, nil), key, false},
		{"the auth callout itself", a.user(judge, callout, nil), judge, true},
		{"of an account without connections", a.user(key, closed, nil), key, false},
		{"of an account that sends empty messages", a.user(key, silent, nil), key, true},
		{"that sends empty messages", a.user(key, a.account, func(u *jwt.UserClaims) { u.Limits.Payload = 0 }), key, true},
		{"no JWT", "nothing", key, false},
	} {
		t.Run(c.name, func(t *testing.T) {
			option := nats.UserJWT(func() (string, error) { return c.jwt, nil }, c.signer.Sign)
			stockURL := stockURL
			if c.name == "of an account with an auth callout" { // nats-server waits for the callout until the timeout
				stockURL = a.startStockWith("MEMORY", 200*time.Millisecond)
			}
			want, got := whoIs(t, stockURL, option), whoIs(t, b.URL(), option)
			if !reflect.DeepEqual(got, want) {
				t.Errorf("got %v, nats-server has %v", got, want)
			}
			if (got != nil) != c.in {
				t.Errorf("connects: %v, want %v", got != nil, c.in)
			}
		})
	}
}

// whoIs returns the broker's information about a client's user, or nil if it refuses the login.
func whoIs(t *testing.T, url string, option nats.Option) any {
	t.Helper()
	nc, err := nats.Connect(url, option, nats.Timeout(testTimeout), nats.NoReconnect())
	if err != nil {
		return nil
	}
	defer nc.Close()
	inbox := nc.NewRespInbox()
	sub := testenv.MustGet[*nats.Subscription](t)(nc.SubscribeSync(inbox))
	// A user may lack the permission for the request. The error is then compared instead.
	refused := make(chan error, 1)
	nc.SetErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err })
	if err := nc.PublishRequest("$SYS.REQ.USER.INFO", inbox, nil); err != nil {
		t.Fatal(err)
	}
	answered := make(chan *nats.Msg, 1)
	go func() { // ends with the connection
		if m, err := sub.NextMsg(testTimeout); err == nil {
			answered <- m
		}
	}()
	var m *nats.Msg
	select {
	case err := <-refused:
		return err.Error()
	case m = <-answered:
	case <-time.After(testTimeout):
		t.Fatal("no answer")
	}
	var answer struct{ Data map[string]any }
	if err := json.Unmarshal(m.Data, &answer); err != nil {
		t.Fatal(err)
	}
	delete(answer.Data, "account_name") // Vigil does not have the names
	delete(answer.Data, "user_name")
	return answer.Data
}

func (a *authority) startStock() (url string) { return a.startStockWith("MEMORY", testTimeout) }

// startStockWith starts nats-server with a resolver that contains the accounts.
func (a *authority) startStockWith(resolver string, authTimeout time.Duration) (url string) {
	a.t.Helper()
	conf := fmt.Sprintf("operator: %s\nsystem_account: %s\nresolver: %s\nresolver_preload: {\n", a.operatorJWT, a.system, resolver)
	for key, text := range a.accounts {
		conf += fmt.Sprintf("%s: %s\n", key, text)
	}
	o := new(stock.Options)
	if err := o.ProcessConfigString(conf + "}\n"); err != nil {
		a.t.Fatal(err)
	}
	o.Host, o.Port, o.NoLog, o.NoSigs = "127.0.0.1", stock.RANDOM_PORT, true, true
	o.AuthTimeout = authTimeout.Seconds()
	srv := testenv.MustGet[*stock.Server](a.t)(stock.NewServer(o))
	srv.Start()
	a.t.Cleanup(func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	})
	if !srv.ReadyForConnections(testTimeout) {
		a.t.Fatal("nats-server does not start")
	}
	return srv.ClientURL()
}

// The file of an account may be in either place, and may change while the broker runs. A reload then
// closes clients that are no longer allowed.
func TestDirectory(t *testing.T) {
	a := newAuthority(t, "x")
	key := newKey(t)
	account := testenv.MustGet[string](t)(a.account.PublicKey())
	dir := t.TempDir()
	path := filepath.Join(dir, account[len(account)-2:], account+".jwt")
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		t.Fatal(err)
	}
	write := func(text string) {
		t.Helper()
		if err := os.WriteFile(path, []byte(text+"\r\n"), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	write(a.accounts[account])
	operator, err := login.NewOperator(login.Directory(dir), a.operatorJWT)
	if err != nil {
		t.Fatal(err)
	}
	cfg := broker.Config{Login: operator, Port: broker.RandomPort}
	b := start(t, cfg)
	text := a.user(key, a.account, nil)
	closed := make(chan struct{})
	nc, err := natsclient.Connect(b.URL(), nats.UserJWT(func() (string, error) { return text, nil }, key.Sign),
		nats.NoReconnect(), nats.ClosedHandler(func(*nats.Conn) { close(closed) }))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	for _, half := range []string{"", a.accounts[account][:99]} { // the file is being written
		write(half)
		if err := b.Reload(cfg); err != nil {
			t.Fatal(err)
		}
		if !canConnect(t, b, nats.UserJWT(func() (string, error) { return text, nil }, key.Sign)) || nc.FlushTimeout(testTimeout) != nil {
			t.Errorf("with %q in the account's file its users are refused", half)
		}
	}
	claims := testenv.MustGet[*jwt.AccountClaims](t)(jwt.DecodeAccountClaims(a.accounts[account]))
	claims.Revoke(testenv.MustGet[string](t)(key.PublicKey()))
	write(testenv.MustGet[string](t)(claims.Encode(a.operator)))
	if err := b.Reload(cfg); err != nil {
		t.Fatal(err)
	}
	select {
	case <-closed:
	case <-time.After(testTimeout):
		t.Error("a revoked user stays")
	}
	if _, err := login.Directory(dir).Account(t.Context(), "../"+account); err == nil {
		t.Error("a path is accepted as a key")
	}
}
