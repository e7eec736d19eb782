//go:build slow

package login_test

import (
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
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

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
