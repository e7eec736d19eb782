package conformance

import (
	"context"
	"sync"
	"testing"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsclient"
)

// endingImport is an AccountFinder. Each user has an account of its own name. The account B imports from A
// until ended is closed.
type endingImport struct {
	ended     chan struct{}
	loaded    chan struct{} // closed when B was found without the import
	closeOnce sync.Once
}

func (*endingImport) Login(_ context.Context, c *broker.Credentials) (*broker.User, error) {
	return &broker.User{Name: c.User, Account: c.User}, nil
}

func (e *endingImport) FindAccount(_ context.Context, name string) (*broker.FoundAccount, error) {
	account := new(broker.FoundAccount)
	if name != "B" {
		return account, nil
	}
	select {
	case <-e.ended:
		e.closeOnce.Do(func() { close(e.loaded) })
	default:
		account.Rules.Imports = []broker.Import{{Account: "A", Subject: "ask", Service: true}}
		account.Changes = time.Now().Add(5 * time.Millisecond)
	}
	return account, nil
}

// The broker loads an account again at FoundAccount.Changes, without a login or a reload.
func TestFoundAccountChanges(t *testing.T) {
	t.Parallel()
	finder := &endingImport{ended: make(chan struct{}), loaded: make(chan struct{})}
	b := startFor(t, broker.Config{Login: finder})
	a, importer := connectAs(t, b, "A"), connectAs(t, b, "B")
	_, err := a.Subscribe("ask", func(m *nats.Msg) { _ = m.Respond(nil) })
	testenv.Must(t, err)
	testenv.Must(t, a.FlushTimeout(patience))
	_, err = importer.Request("ask", nil, patience)
	testenv.Must(t, err)
	close(finder.ended)
	select {
	case <-finder.loaded:
	case <-time.After(patience):
		t.Fatal("the account is not loaded again")
	}
	connectAs(t, b, "C") // waits for the load in progress
	if _, err := importer.Request("ask", nil, patience); err != nats.ErrNoResponders {
		t.Errorf("a request after the end of the import: %v", err)
	}
}

// If a reload lowers the limit of an account, its newest connections are closed.
func TestLowerLimitOfAccount(t *testing.T) {
	t.Parallel()
	config := func(limit int) broker.Config {
		return broker.Config{Port: broker.RandomPort, Users: []broker.User{{Name: "A", Account: "A", Proof: broker.Password("secret")}},
			Accounts: []broker.Account{{Name: "A", Limits: broker.Limits{MaxConnections: limit}}}}
	}
	b := startFor(t, config(2))
	oldest, newest := connectAs(t, b, "A"), connectAs(t, b, "A")
	closed := newest.StatusChanged(nats.CLOSED)
	testenv.Must(t, b.Reload(config(1)))
	select {
	case <-closed:
	case <-time.After(patience):
		t.Error("the newest connection is still open")
	}
	testenv.Must(t, oldest.FlushTimeout(patience))
}

func startFor(t *testing.T, cfg broker.Config) *broker.Broker {
	t.Helper()
	cfg.Port, cfg.AuthTimeout = broker.RandomPort, patience
	b, err := broker.Start(cfg)
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, b.Shutdown(context.Background())) })
	return b
}

func connectAs(t *testing.T, b *broker.Broker, user string) *nats.Conn {
	t.Helper()
	nc, err := natsclient.Connect(b.URL(), nats.UserInfo(user, "secret"), nats.NoReconnect())
	testenv.Must(t, err)
	t.Cleanup(nc.Close)
	return nc
}
