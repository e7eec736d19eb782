package conformance

import (
	"encoding/json"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"testing"
	"time"

	"vigil/broker"
	"vigil/broker/login"
	"vigil/internal/testkit/memnet"
)

// A client that does not log in in time gets an -ERR, whatever else it has sent.
func TestLoginDeadline(t *testing.T) {
	for _, begin := range []string{"", `CONNECT {"user":`} {
		cfg := broker.Config{AuthTimeout: 7 * time.Second, Users: []broker.User{{Proof: broker.Token("x")}}}
		bubble(t, cfg, func(t *testing.T, n *memnet.Network) {
			c := dialMem(t, n)
			defer c.Conn.Close()
			began := time.Now()
			c.write(begin)
			_ = c.Conn.SetReadDeadline(began.Add(time.Minute))
			got, err := io.ReadAll(c.In)
			if took := time.Since(began); took != 7*time.Second {
				t.Errorf("closed after %v (%v), want 7s", took, err)
			}
			if want := "-ERR 'Authentication Timeout'\r\n"; strings.ReplaceAll(string(got), "PING\r\n", "") != want {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// A user's connections are closed exactly when the user or its account expires.
func TestUserExpires(t *testing.T) {
	const lives = 90 * time.Second
	expires := time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC).Add(lives) // virtual time begins there
	for want, user := range map[string]broker.User{
		"-ERR 'User Authentication Expired'\r\n":    {Expires: expires, AccountExpires: expires.Add(time.Second)},
		"-ERR 'Account Authentication Expired'\r\n": {AccountExpires: expires},
	} {
		user.Name, user.Proof = "a", broker.Password("a")
		bubble(t, broker.Config{Users: []broker.User{user}, PingInterval: time.Hour}, func(t *testing.T, n *memnet.Network) {
			c := dialMem(t, n)
			defer c.Conn.Close()
			c.write("CONNECT {\"verbose\":false,\"user\":\"a\",\"pass\":\"a\"}\r\n")
			c.flush()
			began := time.Now()
			_ = c.Conn.SetReadDeadline(began.Add(time.Hour))
			got, err := io.ReadAll(c.In)
			if !time.Now().Equal(expires) {
				t.Errorf("closed after %v (%v), want %v", time.Since(began), err, lives)
			}
			if !strings.HasSuffix(string(got), want) {
				t.Errorf("got %q, want %q", got, want)
			}
		})
	}
}

// Printing a user or credentials never shows a secret.
func TestSecretsAreNotPrinted(t *testing.T) {
	const secret = "hunter2"
	hash := "$2a$04$" + secret
	users := []broker.User{
		{Name: "a", Proof: broker.Password(secret)}, {Proof: broker.Token(secret)},
		{Name: "b", Proof: login.Password(hash)}, {Name: "c", Proof: login.Token(hash)},
	}
	shown := broker.Credentials{User: "a", Password: secret, Token: secret, JWT: secret, Signature: secret, Nonce: secret}
	for _, value := range []any{users, users[0], &users[2], users[0].Proof, broker.Config{Users: users}, shown, &shown, []broker.Credentials{shown}} {
		var log strings.Builder
		slog.New(slog.NewTextHandler(&log, nil)).Info("x", "value", value)
		slog.New(slog.NewJSONHandler(&log, nil)).Info("x", "value", value)
		text, _ := json.Marshal(value)
		for _, verb := range []string{"%v", "%+v", "%#v", "%s", "%q", "%x", "%d"} {
			log.WriteString(fmt.Sprintf(verb, value))
		}
		if all := log.String() + string(text); strings.Contains(all, secret) || strings.Contains(all, fmt.Sprintf("%x", secret)) {
			t.Errorf("%T: a secret is in %s", value, all)
		}
	}
}
