//go:build slow

package access

import (
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/internal/testenv"
)

type key struct {
	nkeys.KeyPair
	public string
}

func newKey(t *testing.T, kind nkeys.PrefixByte) key {
	pair := testenv.MustGet[nkeys.KeyPair](t)(nkeys.CreatePair(kind))
	return key{pair, testenv.MustGet[string](t)(pair.PublicKey())}
}

// An issuer signs the JWTs of a setup.
type issuer struct {
	t           *testing.T
	keys        map[string]key
	operatorJWT string
}

// useOperator takes the permissions only from s.Before, because a reload cannot change a user's JWT. The reload
// renews an expired account and expired activations.
func (s *setup) useOperator(t *testing.T) {
	i := issuer{t: t, keys: map[string]key{"operator": newKey(t, nkeys.PrefixByteOperator)}}
	for _, name := range []string{shop, guest, "system", "signing key", "stranger"} {
		i.keys[name] = newKey(t, nkeys.PrefixByteAccount)
	}
	expiries := map[expiring]int64{s.Expiring: s.expires.Unix()}
	for name, account := range accountOf {
		i.keys[name] = newKey(t, nkeys.PrefixByteUser)
		user := jwt.NewUserClaims(i.keys[name].public)
		user.Permissions = s.Before.Users[name].Permissions
		user.AllowedConnectionTypes = s.Before.Users[name].connectionTypes()
		if name == "ann" {
			user.Expires = expiries[userExpires]
		}
		s.logins[name] = jwtLogin(i.sign(user, account), i.keys[name])
	}
	owner := jwt.NewUserClaims(i.keys["owner"].public)
	owner.IssuerAccount = i.keys[shop].public
	s.wrongLogins = map[string]nats.Option{
		"no JWT":                   nats.Nkey(owner.Subject, i.keys["owner"].Sign),
		"another user's signature": jwtLogin(i.sign(owner, shop), i.keys["ann"]),
		"another account's JWT":    jwtLogin(i.sign(owner, guest), i.keys["owner"]),
	}
	admin := newKey(t, nkeys.PrefixByteUser)
	s.logins["admin"] = jwtLogin(i.sign(jwt.NewUserClaims(admin.public), "system"), admin)
	i.operatorJWT = i.sign(jwt.NewOperatorClaims(i.keys["operator"].public), "operator")
	s.withoutExpiry = i.version(s.Before, nil) // in this order, because a push must not be older than the stored JWT
	s.before = i.version(s.Before, expiries)
	s.after = i.version(s.After, nil)
}

func jwtLogin(token string, k key) nats.Option {
	return nats.UserJWT(func() (string, error) { return token, nil }, k.Sign)
}

func (i issuer) sign(claims jwt.Claims, signer string) string {
	return testenv.MustGet[string](i.t)(claims.Encode(i.keys[signer]))
}

// version signs the accounts. expiries are Unix times.
func (i issuer) version(r rules, expiries map[expiring]int64) version {
	accounts := make(map[string]*jwt.AccountClaims)
	names := []string{shop, guest, "system"}
	for _, name := range names {
		accounts[name] = jwt.NewAccountClaims(i.keys[name].public)
	}
	accounts[shop].Limits.JetStreamLimits = jwt.JetStreamLimits{MemoryStorage: jwt.NoLimit, Streams: jwt.NoLimit, Consumer: jwt.NoLimit}
	accounts[shop].SigningKeys.Add(i.keys["signing key"].public)
	accounts[guest].Expires = expiries[accountExpires]
	for name, u := range r.Users {
		if u.Removed {
			accounts[accountOf[name]].Revoke(i.keys[name].public)
		}
	}
	share := func(kind jwt.ExportType, subject jwt.Subject, g grant) {
		export := &jwt.Export{Type: kind, Subject: subject, TokenReq: g != public}
		token := i.activation(export, g, expiries[activationsExpire])
		switch g {
		case revoked:
			export.Revoke(i.keys[guest].public)
		case allRevoked:
			export.Revoke(jwt.All)
		}
		accounts[shop].Exports.Add(export)
		accounts[guest].Imports.Add(&jwt.Import{Type: kind, Subject: subject, Account: i.keys[shop].public, Token: token})
	}
	share(jwt.Stream, "events.>", r.Events)
	share(jwt.Service, "help", r.Help)
	for _, service := range consumerServices {
		accounts[shop].Exports.Add(&jwt.Export{Type: jwt.Service, Subject: jwt.Subject(service), ResponseType: jwt.ResponseTypeStream})
		accounts[guest].Imports.Add(&jwt.Import{Type: jwt.Service, Subject: jwt.Subject(service), Account: i.keys[shop].public})
	}
	var v version
	var preload string
	for _, name := range names {
		token := i.sign(accounts[name], "operator")
		v.jwts = append(v.jwts, token)
		preload += fmt.Sprintf("%s: %q\n", accounts[name].Subject, token)
	}
	v.text = fmt.Sprintf("operator: %q\nsystem_account: %q\nresolver_preload {\n%s}\n", i.operatorJWT, i.keys["system"].public, preload)
	return v
}

// activation returns the token with which GUEST imports an export, or "".
func (i issuer) activation(export *jwt.Export, g grant, expires int64) string {
	token := jwt.NewActivationClaims(i.keys[guest].public)
	token.ImportType, token.ImportSubject, token.Expires = export.Type, export.Subject, expires
	signer := shop
	switch g {
	case public, noToken:
		return ""
	case expired:
		token.Expires = time.Now().Add(-time.Hour).Unix()
	case bySigningKey:
		signer, token.IssuerAccount = "signing key", i.keys[shop].public
	case byStranger:
		signer, token.IssuerAccount = "stranger", i.keys[shop].public
	}
	return i.sign(token, signer)
}
