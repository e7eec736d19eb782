package login_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testenv"
)

// FindAccount reports when an activation token expires, and names the claims that have no effect.
func TestFindAccount(t *testing.T) {
	t.Parallel()
	text := testenv.MustGet[string](t)
	a := newAuthority(t, "x")
	exporter := a.add(func(c *jwt.AccountClaims) {
		c.Exports.Add( // both cover a.b.c
			&jwt.Export{Subject: "a.*.c", Type: jwt.Service, TokenReq: true},
			&jwt.Export{Subject: "a.b.*", Type: jwt.Service})
		c.Exports[0].ResponseThreshold, c.Exports[0].Latency = time.Minute, &jwt.ServiceLatency{Sampling: 5, Results: "results"}
	})
	expires := time.Now().Add(time.Hour).Truncate(time.Second)
	importer := a.add(func(c *jwt.AccountClaims) {
		add := func(subject jwt.Subject, expires time.Time) {
			token := jwt.NewActivationClaims(c.Subject)
			token.ImportSubject, token.ImportType, token.Expires = subject, jwt.Service, expires.Unix()
			c.Imports.Add(&jwt.Import{Account: text(exporter.PublicKey()), Subject: subject, Type: jwt.Service, Token: text(token.Encode(exporter))})
		}
		add("a.b.c", time.Now())
		add("a.valid.c", expires)
		add("a.was.c", time.Now())
		for _, i := range c.Imports {
			i.Share = true
		}
		c.Exports.Add(&jwt.Export{Subject: "once", Type: jwt.Service, ResponseType: jwt.ResponseTypeSingleton})
	})
	operator := testenv.MustGet[*login.Operator](t)(login.NewOperator(a.accounts, a.operatorJWT))
	found := testenv.MustGet[*broker.FoundAccount](t)(operator.FindAccount(t.Context(), text(importer.PublicKey())))
	for _, i := range found.Rules.Imports {
		if (i.Problem != "") != (i.Subject == "a.was.c") {
			t.Errorf("%s has the problem %q", i.Subject, i.Problem)
		}
		if want := (broker.Replies{Timeout: time.Minute, LatencySubject: "results", LatencyPercent: 5}); i.Subject == "a.valid.c" && (!i.Share || i.Replies != want) {
			t.Errorf("got the import %+v", i)
		}
	}
	if !found.Changes.Equal(expires) || found.Streams != nil || len(found.Ignored) != 1 || !strings.HasPrefix(found.Ignored[0], "response_type of the export once") {
		t.Errorf("found %+v", found)
	}
	if _, err := operator.FindAccount(t.Context(), text(a.stranger.PublicKey())); !errors.Is(err, broker.ErrAccountExpired) {
		t.Errorf("an account that no trusted operator has signed: %v", err)
	}
}
