//go:build slow

package login_test

import (
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"strings"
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

// apiResponse is the part of a response that is the same for both brokers.
type apiResponse struct {
	Data  any
	Error *struct{ Code int }
}

// TestPush manages accounts with the requests that nsc sends, at Vigil and at nats-server. Both must
// send the same responses, and let in or close the same clients.
func TestPush(t *testing.T) {
	t.Parallel()
	text, key := testenv.MustGet[string](t), testenv.MustGet[nkeys.KeyPair](t)
	a := newAuthority(t, "x")
	system, account := key(nkeys.CreateAccount()), key(nkeys.CreateAccount())
	claims := func(of nkeys.KeyPair, change func(*jwt.AccountClaims)) string {
		c := jwt.NewAccountClaims(text(of.PublicKey()))
		if change != nil {
			change(c)
		}
		return text(c.Encode(a.operator))
	}
	a.system, a.accounts = text(system.PublicKey()), nil
	stranger := jwt.NewAccountClaims(text(account.PublicKey()))
	untrusted := text(stranger.Encode(account))
	user := newKey(t)
	removal := func(keys ...string) string {
		c := jwt.NewGenericClaims(text(a.operator.PublicKey()))
		c.Data["accounts"] = keys
		return text(c.Encode(a.operator))
	}
	name := text(account.PublicKey())

	operator, err := login.NewOperator(login.Kept{Directory: login.Directory(t.TempDir()), Removable: true}, a.operatorJWT)
	if err != nil {
		t.Fatal(err)
	}
	operator.System = a.system
	b := start(t, broker.Config{Login: operator, SystemAccount: a.system})
	responses := make(map[string][]string)
	first := claims(system, nil) // both brokers must return it at the end
	for broker, url := range map[string]string{"vigil": b.URL(), "stock": a.startStockWith(fmt.Sprintf("{type: full, dir: '%s', allow_delete: true, timeout: '100ms'}", t.TempDir()), testTimeout)} {
		as := func(key, account nkeys.KeyPair, more ...nats.Option) (*nats.Conn, error) {
			text := a.user(key, account, nil)
			return nats.Connect(url, append(more, nats.UserJWT(func() (string, error) { return text, nil }, key.Sign), nats.Timeout(testTimeout), nats.NoReconnect())...)
		}
		admin, err := as(newKey(t), system) // the system account has no JWT yet
		if err != nil {
			t.Fatalf("%s: %v", broker, err)
		}
		defer admin.Close()
		ask := func(subject, payload string) {
			t.Helper()
			m, err := admin.Request(subject, []byte(payload), testTimeout)
			if err != nil {
				t.Fatalf("%s: %s: %v", broker, subject, err)
			}
			var answer apiResponse
			if json.Unmarshal(m.Data, &answer) == nil {
				m.Data, _ = json.Marshal(answer)
			}
			responses[broker] = append(responses[broker], subject+": "+string(m.Data))
		}
		ask("$SYS.REQ.CLAIMS.UPDATE", first)
		ask("$SYS.REQ.CLAIMS.UPDATE", "nonsense")
		if broker == "vigil" { // nats-server stores it, but lets no client in with it
			if m, err := admin.Request("$SYS.REQ.CLAIMS.UPDATE", []byte(untrusted), testTimeout); err != nil || !strings.Contains(string(m.Data), "not signed by a trusted operator") {
				t.Errorf("an account without a trusted operator: %s, %v", m.Data, err)
			}
		}
		ask("$SYS.REQ.ACCOUNT."+a.system+".CLAIMS.UPDATE", claims(account, nil))
		if nc, err := as(user, account); err == nil {
			t.Errorf("%s: a user of an unknown account can connect", broker)
			nc.Close()
		}
		ask("$SYS.REQ.ACCOUNT."+name+".CLAIMS.UPDATE", claims(account, nil))
		closed := make(chan error, 2)
		ended := nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { closed <- err })
		revoke := func(c *jwt.AccountClaims) { // revokes all JWTs signed before that time, which is in the future
			c.RevokeAt(text(user.PublicKey()), time.Now().Add(time.Hour))
		}
		for _, end := range []struct {
			subject, payload string
			why              error
			reason           string // in /connz
		}{
			{"$SYS.REQ.CLAIMS.UPDATE", claims(account, revoke), nats.ErrAuthRevoked, "Credentials Revoked"},
			{"$SYS.REQ.CLAIMS.DELETE", removal(name), nats.ErrAccountAuthExpired, "Authentication Expired"},
		} {
			ask("$SYS.REQ.CLAIMS.UPDATE", claims(account, nil))
			if _, err := as(user, account, ended); err != nil {
				t.Fatalf("%s: %v", broker, err)
			}
			ask(end.subject, end.payload)
			select {
			case err := <-closed:
				if !errors.Is(err, end.why) {
					t.Errorf("%s: ended with %v, want %v", broker, err, end.why)
				}
			case <-time.After(testTimeout):
				t.Fatalf("%s: the connection did not end after %s", broker, end.subject)
			}
			// A broker lists a closed connection a moment after the -ERR.
			testenv.Eventually(t, broker+": a connection with the reason "+end.reason, func() bool {
				m := testenv.MustGet[*nats.Msg](t)(admin.Request("$SYS.REQ.SERVER.PING.CONNZ", []byte(`{"state": 1}`), testTimeout))
				return strings.Contains(string(m.Data), end.reason)
			})
		}
		ask("$SYS.REQ.CLAIMS.LIST", "")
		ask("$SYS.REQ.CLAIMS.DELETE", removal(a.system))
		ask("$SYS.REQ.CLAIMS.DELETE", strings.ToLower(removal(name)))
		ask("$SYS.REQ.ACCOUNT."+a.system+".CLAIMS.LOOKUP", "")
	}
	for i := range responses["stock"] {
		if got, want := responses["vigil"][i], responses["stock"][i]; got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

// Users of other accounts cannot manage accounts.
func TestPushByOthers(t *testing.T) {
	a := newAuthority(t, "x")
	kept := login.Kept{Directory: login.Directory(t.TempDir())}
	for key, text := range a.accounts {
		if err := kept.Keep(key, text); err != nil {
			t.Fatal(err)
		}
	}
	operator, err := login.NewOperator(kept, a.operatorJWT)
	if err != nil {
		t.Fatal(err)
	}
	operator.System = a.system
	b := start(t, broker.Config{Login: operator, SystemAccount: a.system})
	user := newKey(t)
	text := a.user(user, a.account, nil)
	nc, err := natsclient.Connect(b.URL(), nats.UserJWT(func() (string, error) { return text, nil }, user.Sign))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	if _, err := nc.Request("$SYS.REQ.CLAIMS.LIST", nil, testTimeout); !errors.Is(err, nats.ErrNoResponders) {
		t.Errorf("a user of another account got a response: %v", err)
	}
}

// The monitoring routes show the trusted operators, and the key that has signed an account.
func TestOperatorsAreTold(t *testing.T) {
	a := newAuthority(t, "x")
	operator, err := login.NewOperator(a.accounts, a.operatorJWT)
	if err != nil {
		t.Fatal(err)
	}
	b := start(t, broker.Config{Login: operator, MonitorPort: broker.RandomPort})
	user := newKey(t)
	text := a.user(user, a.account, nil)
	nc, err := natsclient.Connect(b.URL(), nats.UserJWT(func() (string, error) { return text, nil }, user.Sign))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	get := func(path string, answer any) {
		t.Helper()
		r, err := http.Get("http://" + b.MonitorAddr().String() + path)
		if err != nil {
			t.Fatal(err)
		}
		defer r.Body.Close()
		if err := json.NewDecoder(r.Body).Decode(answer); err != nil {
			t.Fatal(err)
		}
	}
	var varz stock.Varz
	var accountz stock.Accountz
	get("/varz", &varz)
	get("/accountz?acc="+testenv.MustGet[string](t)(a.account.PublicKey()), &accountz)
	signer := testenv.MustGet[string](t)(a.operator.PublicKey())
	if len(varz.TrustedOperatorsJwt) != 1 || varz.TrustedOperatorsJwt[0] != a.operatorJWT || varz.TrustedOperatorsClaim[0].Subject != signer {
		t.Errorf("/varz shows %v, %v", varz.TrustedOperatorsJwt, varz.TrustedOperatorsClaim)
	}
	if accountz.Account == nil || accountz.Account.IssuerKey != signer {
		t.Errorf("/accountz shows %+v", accountz.Account)
	}
}

// The JWT of a removed account stays in a file that the broker does not read, unless HardDelete is set.
func TestForgetKeepsFile(t *testing.T) {
	key := newAuthority(t, "x").system
	for _, hard := range []bool{false, true} {
		dir := t.TempDir()
		kept := login.Kept{Directory: login.Directory(dir), Removable: true, HardDelete: hard}
		sub := login.Kept{Directory: login.Directory(filepath.Join(dir, key[len(key)-2:]))} // the other place of the file
		if err := errors.Join(kept.Keep(key, "text"), sub.Keep(key, "older"), kept.Forget(key)); err != nil {
			t.Fatal(err)
		}
		if _, err := kept.Account(t.Context(), key); err == nil {
			t.Errorf("HardDelete %v: one of the two files remains", hard)
		}
		if err := kept.Forget(key); err != nil {
			t.Fatal(err)
		}
		if text, _ := os.ReadFile(filepath.Join(dir, key+".jwt.deleted")); (string(text) == "text") == hard {
			t.Errorf("HardDelete %v: the renamed file has %q", hard, text)
		}
		keys, _ := kept.Keys()
		if _, err := kept.Account(t.Context(), key); err == nil || len(keys) > 0 {
			t.Errorf("HardDelete %v: the account still exists; keys %v", hard, keys)
		}
	}
}
