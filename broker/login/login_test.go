package login_test

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"
	"golang.org/x/crypto/bcrypt"

	"vigil/broker"
	"vigil/broker/conf"
	"vigil/broker/login"
	"vigil/internal/testenv"
)

const testTimeout = testenv.Patience

func start(t *testing.T, cfg broker.Config) *broker.Broker {
	t.Helper()
	cfg.Port = broker.RandomPort
	cfg.AuthTimeout = cmp.Or(cfg.AuthTimeout, testTimeout) // a busy machine can miss the default
	b, err := broker.Start(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		ctx, cancel := context.WithTimeout(context.Background(), testTimeout)
		defer cancel()
		if err := b.Shutdown(ctx); err != nil {
			t.Error(err)
		}
	})
	return b
}

// canConnect reports whether nats.go can connect.
func canConnect(t *testing.T, b *broker.Broker, options ...nats.Option) bool {
	t.Helper()
	nc, err := nats.Connect(b.URL(), append(options, nats.Timeout(testTimeout))...)
	if err != nil {
		return false
	}
	defer nc.Close()
	return nc.FlushTimeout(testTimeout) == nil
}

func TestProofs(t *testing.T) {
	hash, err := bcrypt.GenerateFromPassword([]byte("s3cret"), bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	ofNothing, err := bcrypt.GenerateFromPassword(nil, bcrypt.MinCost)
	if err != nil {
		t.Fatal(err)
	}
	key, other := newKey(t), newKey(t)
	public, _ := key.PublicKey()
	b := start(t, broker.Config{Users: []broker.User{
		{Name: "hashed", Proof: login.Password(string(hash))},
		{Name: "plain", Proof: login.Password("s3cret")},
		{Name: "cut", Proof: login.Password(string(hash[:20]))}, // a damaged hash is not a plain password
		{Name: "hash of nothing", Proof: login.Password(string(ofNothing))},
		{Name: "open", Proof: broker.NoPassword{}},
		{Proof: login.Token(string(hash))},
		{Name: public, Proof: login.NKey(public)},
	}})
	for _, c := range []struct {
		name   string
		option nats.Option
		in     bool
	}{
		{"hashed", nats.UserInfo("hashed", "s3cret"), true},
		{"hashed, wrong", nats.UserInfo("hashed", "secret"), false},
		{"hashed, the hash itself", nats.UserInfo("hashed", string(hash)), false},
		{"plain", nats.UserInfo("plain", "s3cret"), true},
		{"cut", nats.UserInfo("cut", string(hash[:20])), false},
		{"hash of nothing", nats.UserInfo("hash of nothing", ""), false},
		{"no password", nats.UserInfo("open", ""), true},
		{"a password where none is wanted", nats.UserInfo("open", "x"), false},
		{"token", nats.Token("s3cret"), true},
		{"token, wrong", nats.Token("secret"), false},
		{"key", nats.Nkey(public, key.Sign), true},
		{"key, signed by another", nats.Nkey(public, other.Sign), false},
		{"key, as a name", nats.UserInfo(public, ""), false},
		{"no login", nats.Name("x"), false},
	} {
		t.Run(c.name, func(t *testing.T) {
			if in := canConnect(t, b, c.option); in != c.in {
				t.Errorf("connects: %v, want %v", in, c.in)
			}
		})
	}
}

// An empty secret, for example from a variable that is not set, is an error that names the user. Start
// returns it, and so does Reload, which then changes nothing.
func TestEmptySecrets(t *testing.T) {
	good := broker.Config{Port: broker.RandomPort, Users: []broker.User{{Name: "bob", Proof: broker.Password("s3cret")}}}
	b := start(t, good)
	for _, u := range []broker.User{
		{Name: "ann", Proof: broker.Password("")},
		{Name: "ann", Proof: login.Password("")},
		{Name: "ann", Proof: broker.Token("")},
		{Name: "ann", Proof: login.Token("")},
		{Name: "ann", Proof: login.NKey("")},
		{Proof: broker.Password("")},
	} {
		cfg := good
		cfg.Users = []broker.User{u}
		started, err := broker.Start(cfg)
		if err == nil {
			_ = started.Shutdown(t.Context())
		}
		for _, err := range []error{err, b.Reload(cfg)} {
			if _, ok := errors.AsType[*broker.ConfigError](err); !ok || !strings.Contains(err.Error(), strconv.Quote(u.Name)) || !strings.Contains(err.Error(), "empty") {
				t.Errorf("%q with an empty %T: %v", u.Name, u.Proof, err)
			}
		}
	}
	if !canConnect(t, b, nats.UserInfo("bob", "s3cret")) {
		t.Error("after the refused reloads bob cannot log in")
	}
	// An empty password is allowed for NoAuthUser: clients without a login are this user anyway.
	start(t, broker.Config{Users: []broker.User{{Name: "guest", Proof: broker.Password("")}}, NoAuthUser: "guest"})
}

// Reload refuses an empty Config, such as that of an empty file, so that the logins are not removed by
// mistake. It accepts another Config without logins.
func TestReloadOfEmptyConfig(t *testing.T) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	b := start(t, broker.Config{Listener: l, Users: []broker.User{{Name: "bob", Proof: broker.Password("s3cret")}}})
	path := filepath.Join(t.TempDir(), "nats.conf")
	if err := os.WriteFile(path, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	f, err := conf.Read(path)
	if err != nil {
		t.Fatal(err)
	}
	for _, cfg := range []broker.Config{{}, f.Broker} {
		if err := b.Reload(cfg); err == nil || !strings.Contains(err.Error(), "empty") {
			t.Errorf("an empty configuration: %v", err)
		}
	}
	if canConnect(t, b) {
		t.Error("clients without a login can connect")
	}
	if err := b.Reload(broker.Config{MaxPayload: 1000}); err != nil || !canConnect(t, b) {
		t.Errorf("a configuration without logins: %v", err)
	}
}

func newKey(t *testing.T) nkeys.KeyPair {
	t.Helper()
	key, err := nkeys.CreateUser()
	if err != nil {
		t.Fatal(err)
	}
	return key
}
