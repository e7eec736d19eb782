//go:build slow

package login_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// Vigil and nats-server accept the same imports of accounts with JWTs.
func TestImports(t *testing.T) {
	t.Parallel()
	text := testenv.MustGet[string](t)
	a := newAuthority(t, "")
	exporter := a.add(func(c *jwt.AccountClaims) {
		c.Exports.Add(
			&jwt.Export{Subject: "news.>", Type: jwt.Stream},
			&jwt.Export{Subject: "private.*", Type: jwt.Stream, TokenReq: true},
			&jwt.Export{Subject: "for.*", Type: jwt.Stream, AccountTokenPosition: 2},
			&jwt.Export{Subject: "ask.*", Type: jwt.Service})
	})
	from := text(exporter.PublicKey())
	token := func(importer, subject string, signer nkeys.KeyPair) string {
		c := jwt.NewActivationClaims(importer)
		c.ImportSubject, c.ImportType = jwt.Subject(subject), jwt.Stream
		return text(c.Encode(signer))
	}
	var forMe string
	importer := a.add(func(c *jwt.AccountClaims) {
		forMe = "for." + c.Subject
		add := func(kind jwt.ExportType, subject, local, prefix, token string) {
			//lint:ignore SA1019 older JWTs have the field To
			c.Imports.Add(&jwt.Import{Account: from, Subject: jwt.Subject(subject), LocalSubject: jwt.RenamingSubject(local), To: jwt.Subject(prefix), Type: kind, Token: token})
		}
		add(jwt.Stream, "news.today", "", "", "")
		add(jwt.Stream, "news.*.eu", "eu.$1", "", "")
		add(jwt.Stream, "news.old", "", "before", "")
		add(jwt.Stream, "secret", "", "", "")
		add(jwt.Stream, "private.a", "", "", token(c.Subject, "private.a", exporter))
		add(jwt.Stream, "private.b", "", "", "") // without a token
		add(jwt.Stream, forMe, "", "", "")
		add(jwt.Service, "ask.a", "", "", "")
		add(jwt.Service, "ask.b", "b", "", "")
	})
	operator := testenv.MustGet[*login.Operator](t)(login.NewOperator(a.accounts, a.operatorJWT))
	published := []string{"news.today", "news.x.eu", "news.old", "news.other", "secret", "private.a", "private.b", "for.x", forMe}
	var said [2][]string
	for i, url := range []string{a.startStock(), start(t, broker.Config{Login: operator}).URL()} {
		connect := func(account nkeys.KeyPair) *nats.Conn {
			key := newKey(t)
			token := a.user(key, account, nil)
			nc := testenv.MustGet[*nats.Conn](t)(natsclient.Connect(url, nats.UserJWT(func() (string, error) { return token, nil }, key.Sign)))
			t.Cleanup(nc.Close)
			return nc
		}
		flush := func(nc *nats.Conn) {
			if err := nc.FlushTimeout(testTimeout); err != nil {
				t.Fatal(err)
			}
		}
		in, out := connect(importer), connect(exporter)
		// Not a subscription to ">", because nats-server ignores some imports for it.
		var subs []*nats.Subscription
		for _, s := range append(slices.Clone(published), "eu.*", "before.news.old") {
			subs = append(subs, testenv.MustGet[*nats.Subscription](t)(in.SubscribeSync(s)))
		}
		testenv.MustGet[*nats.Subscription](t)(out.Subscribe("ask.*", func(m *nats.Msg) { _ = m.Respond([]byte(m.Subject)) }))
		flush(in)
		flush(out)
		for _, s := range published {
			if err := out.Publish(s, nil); err != nil {
				t.Fatal(err)
			}
		}
		flush(out)
		flush(in)
		for _, s := range subs {
			for n, _, _ := s.Pending(); n > 0; n-- {
				m := testenv.MustGet[*nats.Msg](t)(s.NextMsg(testTimeout))
				said[i] = append(said[i], s.Subject+" gets "+m.Subject)
			}
		}
		for _, s := range []string{"ask.a", "ask.b", "b", "ask.c"} {
			m, err := in.Request(s, nil, testTimeout)
			if err != nil {
				said[i] = append(said[i], s+": "+err.Error())
				continue
			}
			said[i] = append(said[i], s+": "+string(m.Data))
		}
	}
	if !slices.Equal(said[0], said[1]) || len(said[0]) < 9 {
		t.Errorf("nats-server:\n%s\n\nVigil:\n%s", strings.Join(said[0], "\n"), strings.Join(said[1], "\n"))
	}
}
