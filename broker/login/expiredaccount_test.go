package login_test

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testenv"
)

// As in nats-server, an account that expires keeps its imports and exports. An account that has expired
// before it is first read has none.
func TestExpiredAccountKeepsImportsAndExports(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		a, expires := newAuthority(t, "x"), time.Now().Add(time.Hour)
		var keys []string
		var signers []nkeys.KeyPair
		for range 3 { // each account imports from the previous one
			signer := a.add(func(c *jwt.AccountClaims) {
				c.Exports.Add(&jwt.Export{Subject: "news", Type: jwt.Stream})
				if len(keys) > 0 {
					c.Imports.Add(&jwt.Import{Account: keys[len(keys)-1], Subject: "news", Type: jwt.Stream})
				}
				if keys = append(keys, c.Subject); len(keys) == 2 {
					c.Expires = expires.Unix()
				}
			})
			signers = append(signers, signer)
		}
		expiring, importer := keys[1], keys[2]
		operator := testenv.MustGet[*login.Operator](t)(login.NewOperator(a.accounts, a.operatorJWT))
		find := func(key string) *broker.FoundAccount {
			t.Helper()
			return testenv.MustGet[*broker.FoundAccount](t)(operator.FindAccount(t.Context(), key))
		}
		if found := find(expiring); found.Expired || !found.Changes.Equal(expires) {
			t.Errorf("before the expiry: %+v", found)
		}
		time.Sleep(2 * time.Hour)
		for _, key := range []string{importer, expiring} {
			if found := find(key); found.Expired != (key == expiring) || !found.Changes.IsZero() || found.Rules.Imports[0].Problem != "" {
				t.Errorf("after the expiry: %+v", found)
			}
		}
		user := a.user(newKey(t), signers[1], func(u *jwt.UserClaims) { u.BearerToken = true })
		if _, err := operator.Login(t.Context(), &broker.Credentials{JWT: user}); err == nil {
			t.Error("a user of the expired account can log in")
		}
		operator = testenv.MustGet[*login.Operator](t)(login.NewOperator(a.accounts, a.operatorJWT))
		if found := find(importer); found.Rules.Imports[0].Problem == "" {
			t.Errorf("after a restart: %+v", found)
		}
	})
}
