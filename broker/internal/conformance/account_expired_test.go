package conformance

import (
	"context"
	"sync/atomic"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/testenv"
)

// expiringExporter is an AccountFinder. Each user has an account of its own name. The account B imports a
// service and messages from A, which can expire. Its clients stay connected, as its streams do.
type expiringExporter struct{ expired atomic.Bool }

func (*expiringExporter) Login(_ context.Context, c *broker.Credentials) (*broker.User, error) {
	return &broker.User{Name: c.User, Account: c.User}, nil
}

func (e *expiringExporter) FindAccount(_ context.Context, name string) (*broker.FoundAccount, error) {
	if name == "A" {
		return &broker.FoundAccount{Expired: e.expired.Load()}, nil
	}
	imports := []broker.Import{{Account: "A", Subject: "ask", Service: true}, {Account: "A", Subject: "in.news"}}
	return &broker.FoundAccount{Rules: broker.AccountRules{Imports: imports}}, nil
}

// The messages of an expired account reach other accounts, but its replies do not.
func TestRepliesOfExpiredAccount(t *testing.T) {
	t.Parallel()
	finder := new(expiringExporter)
	cfg := broker.Config{Login: finder, Port: broker.RandomPort, AuthTimeout: patience}
	b := startFor(t, cfg)
	exporter, importer := connectAs(t, b, "A"), connectAs(t, b, "B")
	requests, err := exporter.SubscribeSync("ask")
	testenv.Must(t, err)
	testenv.Must(t, exporter.FlushTimeout(patience))
	received, err := importer.SubscribeSync("in.*")
	testenv.Must(t, err)
	next := func(s *nats.Subscription) *nats.Msg {
		t.Helper()
		m, err := s.NextMsg(patience)
		testenv.Must(t, err)
		return m
	}
	for _, expired := range []bool{false, true, false} {
		finder.expired.Store(expired)
		testenv.Must(t, b.Reload(cfg))
		testenv.Must(t, importer.PublishRequest("ask", "in.reply", nil))
		testenv.Must(t, next(requests).Respond(nil))
		testenv.Must(t, exporter.Publish("in.news", nil))
		replied := next(received).Subject == "in.reply"
		if replied == expired {
			t.Fatalf("expired is %v, and the reply has arrived: %v", expired, replied)
		}
		if replied {
			next(received)
		}
	}
}
