package login_test

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"log/slog"
	"net/http"
	"strings"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
)

func TestAccountForbidsItsOwnKey(t *testing.T) {
	for claim, isAllowed := range map[string]bool{
		`"strict_signing_key_usage":false`: true,
		`"strict_signing_key_usage":true`:  false,
		`"strict_signing_key_usage":"yes"`: false,
		`"public_key":"SELF"`:              true,
		`"public_key":"ROLE"`:              false,
	} {
		restrict := func(kind int, name string) *login.Operator {
			return validClaims.with(kind, `"limits"`, strings.Replace(claim, "SELF", name, 1)+`,"limits"`).operator(t)
		}
		_, err := restrict(ofAccount, "ACCOUNT").Login(t.Context(), &broker.Credentials{JWT: theAccount.sign(validClaims[ofUser]), IP: "127.0.0.1"})
		if (err == nil) != isAllowed {
			t.Errorf("%s: a user of the own key: %v", claim, err)
		}
		found := testenv.MustGet[*broker.FoundAccount](t)(restrict(ofExporter, "EXPORTER").FindAccount(t.Context(), theAccount.key))
		if problem := found.Rules.Imports[0].Problem; (problem == "") != isAllowed {
			t.Errorf("%s: an activation token of the own key: %q", claim, problem)
		}
	}
	strict := validClaims.with(ofAccount, `"limits"`, `"strict_signing_key_usage":true,"limits"`).operator(t)
	if _, err := strict.Login(t.Context(), &broker.Credentials{JWT: theRole.sign(validClaims[ofRoleUser])}); err != nil {
		t.Errorf("a user of a signing key: %v", err)
	}
}

func TestKeyWithRoleOpensNoExport(t *testing.T) {
	text := testenv.MustGet[string](t)
	for _, hasRole := range []bool{false, true} {
		a := newAuthority(t, "")
		signer := testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreateAccount())
		exporter := a.add(func(c *jwt.AccountClaims) {
			c.Exports.Add(&jwt.Export{Subject: "private", Type: jwt.Stream, TokenReq: true})
			if hasRole {
				role := jwt.NewUserScope()
				role.Key = text(signer.PublicKey())
				c.SigningKeys.AddScopedSigner(role)
			} else {
				c.SigningKeys.Add(text(signer.PublicKey()))
			}
		})
		from := text(exporter.PublicKey())
		importer := a.add(func(c *jwt.AccountClaims) {
			token := jwt.NewActivationClaims(c.Subject)
			token.IssuerAccount, token.ImportSubject, token.ImportType = from, "private", jwt.Stream
			c.Imports.Add(&jwt.Import{Account: from, Subject: "private", Type: jwt.Stream, Token: text(token.Encode(signer))})
		})
		operator := testenv.MustGet[*login.Operator](t)(login.NewOperator(a.accounts, a.operatorJWT))
		found := testenv.MustGet[*broker.FoundAccount](t)(operator.FindAccount(t.Context(), text(importer.PublicKey())))
		problem := found.Rules.Imports[0].Problem
		if isRefused := problem != ""; isRefused != hasRole {
			t.Errorf("the key has a role: %v; the import's problem is %q", hasRole, problem)
		}
	}
}

func TestExportWithFunctionStaysClosed(t *testing.T) {
	find := func(c claimSet, account signer) *broker.FoundAccount {
		return testenv.MustGet[*broker.FoundAccount](t)(c.operator(t).FindAccount(t.Context(), account.key))
	}
	private := validClaims.with(ofExporter, `"news.*","type":"stream","account_token_position":2`, `"news.{{account-hash()}}","type":"stream","token_req":true`)
	if ignored := fmt.Sprint(find(private, theExporter).Ignored); !strings.Contains(ignored, `the function "{{account-hash()}}"`) {
		t.Errorf("the function is not reported: %s", ignored)
	}
	withWildcard := private.with(ofExporter, `"exports":[`, `"exports":[{"subject":"news.>","type":"stream"},`)
	for _, c := range []claimSet{private, withWildcard} {
		if find(c, theAccount).Rules.Imports[1].Problem == "" {
			t.Errorf("the import is allowed by %s", c[ofExporter])
		}
	}
}

// expiredOperator reports an expired JWT, which NewOperator would refuse.
type expiredOperator struct{ *login.Operator }

func (expiredOperator) Operators() ([]string, []json.RawMessage) {
	return []string{"jwt"}, []json.RawMessage{[]byte(`{"sub":"O1","exp":60}`)}
}

func TestHealthzChecksOperators(t *testing.T) {
	valid := validClaims.operator(t)
	for _, c := range []struct {
		login       broker.Login
		query, want string
	}{
		{nil, "operators-valid=true", "200"},
		{valid, "operators-valid=true", "200"},
		{expiredOperator{valid}, "", "200"},
		{expiredOperator{valid}, "operators-valid=true", "503 the JWT of operator O1 expired at 1970-01-01T00:01:00Z"},
	} {
		b := start(t, broker.Config{Login: c.login, MonitorHost: "127.0.0.1", MonitorPort: broker.RandomPort})
		response := testenv.MustGet[*http.Response](t)(http.Get(fmt.Sprintf("http://%s/healthz?%s", b.MonitorAddr(), c.query)))
		var health struct{ Error string }
		testenv.Must(t, json.NewDecoder(response.Body).Decode(&health))
		testenv.Must(t, response.Body.Close())
		if got := strings.TrimSpace(fmt.Sprintln(response.StatusCode, health.Error)); got != c.want {
			t.Errorf("%T, %q: got %q, want %q", c.login, c.query, got, c.want)
		}
	}
}

// accountIssuedAt returns an account's JWT. The times are Unix times.
func accountIssuedAt(issued, expires int64) string {
	return theOperator.sign(fmt.Sprintf(`{"iss":"OPERATOR","sub":"ACCOUNT","iat":%d,"exp":%d,"nats":{"type":"account","version":2}}`, issued, expires))
}

func TestOlderPushIsRefused(t *testing.T) {
	future := time.Now().Add(time.Hour).Unix()
	pushed := accountIssuedAt(100, 0)
	for name, c := range map[string]struct {
		stored     []string // the broker reads each of them
		isAccepted bool
	}{
		"earlier":             {[]string{accountIssuedAt(99, 0)}, true},
		"of the same second":  {[]string{accountIssuedAt(100, future)}, true},
		"later":               {[]string{accountIssuedAt(101, 0)}, false},
		"later, but expired":  {[]string{accountIssuedAt(101, 102)}, false},
		"later, then damaged": {[]string{accountIssuedAt(101, 0), "damaged"}, false},
		"damaged":             {[]string{"damaged"}, true},
		"dated in the future": {[]string{accountIssuedAt(future, 0)}, true},
	} {
		kept := login.Kept{Directory: login.Directory(t.TempDir())}
		operator := testenv.MustGet[*login.Operator](t)(login.NewOperator(kept, theOperator.key))
		for _, text := range c.stored {
			testenv.Must(t, kept.Keep(theAccount.key, text))
			operator.Issuer(theAccount.key)
		}
		answer, changed := operator.Register("$SYS.REQ.CLAIMS.UPDATE", []byte(pushed))
		isStored := testenv.MustGet[string](t)(kept.Account(t.Context(), theAccount.key)) == pushed
		if changed != c.isAccepted || isStored != c.isAccepted || (answer.Error == nil) != c.isAccepted {
			t.Errorf("the stored JWT is %s: %+v, changed %v, stored %v", name, answer, changed, isStored)
		}
	}
}

func TestLatestOfConcurrentPushesStays(t *testing.T) {
	kept := login.Kept{Directory: login.Directory(t.TempDir())}
	var pushes sync.WaitGroup
	for age := range int64(8) {
		operator := testenv.MustGet[*login.Operator](t)(login.NewOperator(kept, theOperator.key))
		pushes.Go(func() { operator.Register("$SYS.REQ.CLAIMS.UPDATE", []byte(accountIssuedAt(100-age, 0))) })
	}
	pushes.Wait()
	if testenv.MustGet[string](t)(kept.Account(t.Context(), theAccount.key)) != accountIssuedAt(100, 0) {
		t.Error("an older JWT has replaced the latest one")
	}
}

// expiryLog receives the time of each line about the operator's expiry.
type expiryLog chan time.Time

func (l expiryLog) Write(line []byte) (int, error) {
	if bytes.Contains(line, []byte("expired")) && bytes.Contains(line, []byte(theOperator.key)) {
		l <- time.Now()
	}
	return len(line), nil
}

func TestExpiredOperatorIsLoggedOnce(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		expiringAt := func(at time.Time) *login.Operator {
			return validClaims.with(ofOperator, `"exp":0`, fmt.Sprint(`"exp":`, at.Unix())).operator(t)
		}
		listener, err := memnet.New().Listen("broker:4222")
		testenv.Must(t, err)
		log, expires := make(expiryLog, 100), time.Now().Add(10*time.Second)
		cfg := broker.Config{Listener: listener, Login: expiringAt(expires), Logger: slog.New(slog.NewTextHandler(log, nil))}
		b := testenv.MustGet[*broker.Broker](t)(broker.Start(cfg))
		defer func() { testenv.Must(t, b.Shutdown(context.Background())) }()
		for range 2 { // the second JWT comes from a reload
			time.Sleep(5*time.Minute + 20*time.Second)
			if len(log) != 1 {
				t.Fatalf("the log has %d lines, want 1", len(log))
			}
			if at := <-log; !at.Equal(expires) {
				t.Errorf("logged at %v, want %v", at, expires)
			}
			if _, err := cfg.Login.Login(t.Context(), &broker.Credentials{JWT: theRole.sign(validClaims[ofRoleUser])}); err != nil {
				t.Errorf("a login after the expiry: %v", err)
			}
			expires = time.Now().Add(time.Second)
			cfg.Login = expiringAt(expires)
			testenv.Must(t, b.Reload(cfg))
		}
	})
}
