//go:build slow

package conf

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testenv/natsclient"
)

// watchedOperator calls accepted at the end of each successful login.
type watchedOperator struct {
	*login.Operator
	accepted func(account string)
}

func (o watchedOperator) Login(ctx context.Context, c *broker.Credentials) (*broker.User, error) {
	u, err := o.Operator.Login(ctx, c)
	if err == nil {
		o.accepted(u.Account)
	}
	return u, err
}

// startWatched starts a broker that calls accepted during each login to an account.
func startWatched(t *testing.T, account nkeys.KeyPair, accepted func()) *jwtSetup {
	s, text := newOperatorFile(t)
	cfg := configOf(t, text)
	cfg.Login = watchedOperator{cfg.Login.(*login.Operator), func(name string) {
		if name == must(account.PublicKey()) {
			accepted()
		}
	}}
	s.url = startBroker(t, cfg).URL()
	return s
}

// A push of an exporter starts and ends imports, but does not repeat the logins of the importer.
func TestPushOfExporter(t *testing.T) {
	exporter, importer := must(nkeys.CreateAccount()), must(nkeys.CreateAccount())
	var logins atomic.Int32
	s := startWatched(t, importer, func() { logins.Add(1) })
	activation := jwt.NewActivationClaims(must(importer.PublicKey()))
	activation.ImportSubject, activation.ImportType = "news", jwt.Stream
	token := must(activation.Encode(exporter))
	s.push(importer, func(c *jwt.AccountClaims) {
		c.Imports.Add(&jwt.Import{Account: activation.Issuer, Subject: "news", Type: jwt.Stream, Token: token})
	})
	subscriber := s.connect(importer)
	sub := must(subscriber.SubscribeSync("news"))
	must(0, subscriber.FlushTimeout(testTimeout))

	for _, step := range []struct {
		revoked bool
		total   int
	}{{false, 1}, {true, 1}, {false, 2}} {
		export := &jwt.Export{Subject: "news", Type: jwt.Stream, TokenReq: true}
		if step.revoked {
			export.Revoke(activation.Subject)
		}
		s.push(exporter, func(c *jwt.AccountClaims) { c.Exports.Add(export) })
		publisher := s.connect(exporter)
		must(0, publisher.Publish("news", nil))
		must(0, publisher.FlushTimeout(testTimeout))
		must(0, subscriber.FlushTimeout(testTimeout))
		if got, _, _ := sub.Pending(); got != step.total {
			t.Errorf("%+v: got %d messages", step, got)
		}
	}
	if n := logins.Load(); n != 1 {
		t.Errorf("the importer's client was checked %d times", n)
	}
}

// A push also revokes a user whose login has read the old JWT of the account, and is not complete.
func TestPushDuringLogin(t *testing.T) {
	account := must(nkeys.CreateAccount())
	checked, pushed := make(chan struct{}), make(chan struct{})
	s := startWatched(t, account, func() {
		close(checked)
		<-pushed
	})
	s.push(account, func(*jwt.AccountClaims) {})
	admin, user := s.connect(s.system), s.user(account)
	go func() {
		defer close(pushed)
		<-checked
		s.ask(admin, "$SYS.REQ.CLAIMS.UPDATE "+s.account(account, func(c *jwt.AccountClaims) { c.Revoke(jwt.All) }))
	}()
	if nc, err := natsclient.Connect(s.url, user); err == nil {
		nc.Close()
		t.Error("the revoked user is connected")
	}
}
