//go:build slow

package conf

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv/natsclient"
)

// configOf returns the configuration in text, with a free port.
func configOf(t *testing.T, text string) broker.Config {
	cfg := must(Read(write(t, "nats.conf", text))).Broker
	cfg.Host, cfg.Port, cfg.AuthTimeout = "127.0.0.1", broker.RandomPort, testTimeout
	return cfg
}

func startBroker(t *testing.T, cfg broker.Config) *broker.Broker {
	b := must(broker.Start(cfg))
	t.Cleanup(func() {
		if err := b.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	})
	return b
}

// newOperatorFile returns a new operator, and a file for it with an empty directory of accounts.
func newOperatorFile(t *testing.T) (s *jwtSetup, text string) {
	s = &jwtSetup{t: t, operator: must(nkeys.CreateOperator()), system: must(nkeys.CreateAccount())}
	return s, fmt.Sprintf("trusted_keys: %s\nsystem_account: %s\nresolver {type: full, dir: %q, allow_delete: true}\n",
		must(s.operator.PublicKey()), must(s.system.PublicKey()), t.TempDir())
}

func TestReloadKeepsOperator(t *testing.T) {
	_, text := newOperatorFile(t)
	b := startBroker(t, configOf(t, text))
	for _, next := range []string{"authorization {token: a}", "max_payload: 100"} {
		err := b.Reload(configOf(t, next))
		if err == nil || !strings.Contains(err.Error(), "operator cannot be removed") {
			t.Errorf("%s: %v", next, err)
		}
	}
	if nc, err := natsclient.Connect(b.URL()); err == nil {
		nc.Close()
		t.Error("a client without a login can connect")
	}
}

// ownLogin is a Login that is not an operator.
type ownLogin struct{}

func (ownLogin) Login(context.Context, *broker.Credentials) (*broker.User, error) {
	return nil, broker.ErrRevoked
}

// A program may remove its own Login. The broker warns if clients then need no login.
func TestReloadWarnsOfOpenBroker(t *testing.T) {
	for next, want := range map[string]bool{
		"max_payload: 100": true,
		"authorization {users: [{user: a}]}, no_auth_user: a": true,
		"accounts {$SYS {users: [{user: a, password: b}]}}":   true,
		"authorization {token: a}":                            false,
	} {
		log := must(os.Create(filepath.Join(t.TempDir(), "log")))
		t.Cleanup(func() { log.Close() })
		cfg := configOf(t, "")
		cfg.Login, cfg.Logger = ownLogin{}, slog.New(slog.NewTextHandler(log, nil))
		if err := startBroker(t, cfg).Reload(configOf(t, next)); err != nil {
			t.Fatal(err)
		}
		text := string(must(os.ReadFile(log.Name())))
		if strings.Contains(text, `WARN msg="the new configuration`) != want {
			t.Errorf("%s: the log is %s", next, text)
		}
	}
}

// countedHash accepts every password, and counts the comparisons.
type countedHash struct{ atomic.Int32 }

func (*countedHash) Hashes() {}

func (h *countedHash) Proves(*broker.Credentials) bool {
	h.Add(1)
	return true
}

// After a reload, a client stays only if it could log in. Its password is not compared again.
func TestReloadRepeatsLogin(t *testing.T) {
	hash := new(countedHash)
	for name, next := range map[string]broker.User{
		"unchanged":     {Proof: hash},
		"password":      {Proof: broker.Password("other")},
		"type":          {Proof: hash, ConnectionTypes: []string{broker.TypeLeafNode}},
		"connections":   {Proof: hash, Limits: broker.Limits{MaxConnections: -1}},
		"subscriptions": {Proof: hash, Limits: broker.Limits{MaxSubscriptions: -1}},
	} {
		cfg := configOf(t, "")
		cfg.Users = []broker.User{{Name: name, Proof: hash}}
		b := startBroker(t, cfg)
		nc := must(natsclient.Connect(b.URL(), nats.UserInfo(name, "secret"), nats.NoReconnect()))
		t.Cleanup(nc.Close)
		next.Name = name
		cfg.Users = []broker.User{next}
		if err := b.Reload(cfg); err != nil {
			t.Fatal(err)
		}
		err := nc.FlushTimeout(testTimeout)
		comparisons := hash.Swap(0)
		if (err == nil) != (name == "unchanged") || comparisons != 1 {
			t.Errorf("%s: flush: %v; %d comparisons", name, err, comparisons)
		}
	}
}

// An account that is no longer pinned loses its imports, as after a restart.
func TestReloadUnpinsAccount(t *testing.T) {
	exporter, importer := must(nkeys.CreateAccount()), must(nkeys.CreateAccount())
	s, text := newOperatorFile(t)
	cfg := configOf(t, text)
	cfg.Participants = []broker.Participant{jetstream.NewFor(jetstream.Config{}, nil)}
	b := startBroker(t, cfg)
	s.url = b.URL()
	s.push(exporter, func(c *jwt.AccountClaims) { c.Exports.Add(&jwt.Export{Subject: "news", Type: jwt.Stream}) })
	s.push(importer, func(c *jwt.AccountClaims) {
		c.Imports.Add(&jwt.Import{Account: must(exporter.PublicKey()), Subject: "news", Type: jwt.Stream})
		c.Limits.MemoryStorage = -1
	})
	stream := &nats.StreamConfig{Name: "news", Storage: nats.MemoryStorage}
	must(must(s.connect(importer).JetStream(nats.MaxWait(testTimeout))).AddStream(stream))

	must(0, b.Reload(configOf(t, text+"resolver_pinned_accounts: "+must(exporter.PublicKey()))))
	_, err := s.connect(exporter).Request("news", nil, testTimeout)
	if err != nats.ErrNoResponders {
		t.Errorf("the importer's stream still gets messages: %v", err)
	}
}

// Users of only the system account leave the broker open, but not with an empty list of operators.
func TestEmptyOperatorsAllowNoAnonymousUser(t *testing.T) {
	cfg := configOf(t, "trusted_keys: []\naccounts {$SYS {users: [{user: a, password: b}]}}")
	if cfg.NoAuthUser != "" {
		t.Error("a client without a login can connect")
	}
}
