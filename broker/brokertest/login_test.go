//go:build slow

package brokertest_test

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"slices"
	"strings"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/broker"
	"vigil/broker/brokertest"
	"vigil/broker/brokertest/natstest"
	"vigil/internal/testenv/natsclient"
	"vigil/internal/testkit/pki"
)

// secured runs f with Vigil's broker and with nats-server, both with the same Config.
func secured(t *testing.T, cfg brokertest.Config, f func(t *testing.T, b *brokertest.Broker)) {
	t.Parallel()
	t.Run("vigil", func(t *testing.T) {
		t.Parallel()
		f(t, brokertest.Start(t, cfg))
	})
	t.Run("nats-server", func(t *testing.T) {
		t.Parallel()
		f(t, natstest.Start(t, natstest.Config{Config: cfg}))
	})
}

func TestLogin(t *testing.T) {
	for name, tc := range map[string]struct {
		cfg brokertest.Config
		opt nats.Option
	}{
		"user":  {brokertest.Config{User: "ann", Password: "secret1"}, nats.UserInfo("ann", "secret1")},
		"token": {brokertest.Config{Token: "secret2"}, nats.Token("secret2")},
	} {
		t.Run(name, func(t *testing.T) {
			secured(t, tc.cfg, func(t *testing.T, b *brokertest.Broker) {
				for _, wrong := range []nats.Option{nats.Name("none"), nats.UserInfo("ann", "wrong"), nats.Token("wrong")} {
					nc, err := natsclient.Connect(b.URL(), wrong)
					if !errors.Is(err, nats.ErrAuthorization) {
						t.Errorf("a wrong login: %v", err)
					}
					if err == nil {
						nc.Close()
					}
				}
				nc, err := natsclient.Connect(b.URL(), tc.opt)
				if err != nil {
					t.Fatal(err)
				}
				defer nc.Close()
				sub, err := nc.SubscribeSync("a")
				if err != nil {
					t.Fatal(err)
				}
				b.AwaitSubscribers(t, "a", 1)
				b.Publish(t, "a", []byte("x"))
				if _, err := sub.NextMsg(testTimeout); err != nil {
					t.Error(err)
				}
				if text := b.Transcript(""); strings.Contains(text, "secret") || !strings.Contains(text, "***") {
					t.Errorf("the transcript shows the password:\n%s", text)
				}
			})
		})
	}
}

// A user with an empty password is an error: otherwise every client could connect with that name.
func TestEmptyLogin(t *testing.T) {
	cfg := brokertest.Config{User: "ann"}
	for name, start := range map[string]func(testing.TB){
		"vigil":       func(r testing.TB) { brokertest.Start(r, cfg) },
		"nats-server": func(r testing.TB) { natstest.Start(r, natstest.Config{Config: cfg}) },
	} {
		r := &recorder{TB: t}
		if r.run(start); !r.failed || !strings.Contains(r.text.String(), "empty") {
			t.Errorf("%s says %q", name, r.text.String())
		}
	}
}

// Broker.Users define the permissions, and the login in Config is that of Publish.
func TestPermissions(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{
		User: "boss", Password: "x",
		Broker: broker.Config{Users: []broker.User{
			{Name: "boss", Proof: broker.Password("x")},
			{Name: "ann", Proof: broker.Password("y"), Permissions: &broker.Permissions{Subscribe: broker.Subjects{Allow: []string{"a.*"}}}},
		}},
	})
	refused := make(chan error, 1)
	nc, err := natsclient.Connect(b.URL(), nats.UserInfo("ann", "y"), nats.ErrorHandler(func(_ *nats.Conn, _ *nats.Subscription, err error) { refused <- err }))
	if err != nil {
		t.Fatal(err)
	}
	defer nc.Close()
	sub, err := nc.SubscribeSync("a.*")
	if err != nil {
		t.Fatal(err)
	}
	if _, err := nc.SubscribeSync("b"); err != nil {
		t.Fatal(err)
	}
	if err := <-refused; !errors.Is(err, nats.ErrPermissionViolation) {
		t.Errorf("a subscription to b: %v", err)
	}
	b.Publish(t, "a.1", []byte("x"))
	if _, err := sub.NextMsg(testTimeout); err != nil {
		t.Error(err)
	}
}

func TestTLS(t *testing.T) {
	secured(t, brokertest.Config{TLS: true}, func(t *testing.T, b *brokertest.Broker) {
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		nc, err := natsclient.Connect(b.URL(), nats.Secure(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}), nats.Name("safe"),
			nats.ReconnectWait(0), nats.ReconnectJitter(0, 0), nats.MaxReconnects(-1))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		sub, err := nc.SubscribeSync("a")
		if err != nil {
			t.Fatal(err)
		}
		b.AwaitSubscribers(t, "a", 1)
		b.Crash(t)
		b.Restart(t)
		b.AwaitReconnect(t)
		b.Publish(t, "a", []byte("x"))
		if _, err := sub.NextMsg(testTimeout); err != nil {
			t.Error(err)
		}
		if !strings.Contains(b.Transcript("safe"), "SUB a 1") {
			t.Error("the transcript is not decrypted")
		}
		if nc, err := natsclient.Connect(b.URL()); err == nil { // unknown authority
			nc.Close()
			t.Error("connected to a broker with an unknown certificate")
		}
	})
}

// Faults and transcripts also work with TLS. Messages that a black hole holds back count as not
// delivered.
func TestBlackHoleOfTLS(t *testing.T) {
	secured(t, brokertest.Config{TLS: true}, func(t *testing.T, b *brokertest.Broker) {
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		nc, err := natsclient.Connect(b.URL(), nats.Secure(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}), nats.Name("safe"))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		sub, err := nc.SubscribeSync("a")
		if err != nil {
			t.Fatal(err)
		}
		b.AwaitSubscribers(t, "a", 1)
		b.Client("safe").BlackHole(t, brokertest.FromBroker)
		b.Publish(t, "a", []byte("held"))
		if missed := b.Missed("a"); len(missed) != 1 {
			t.Errorf("missed while it is held: %v", missed)
		}
		b.Client("safe").Heal(t)
		if _, err := sub.NextMsg(testTimeout); err != nil {
			t.Fatal(err)
		}
		if missed := b.Missed("a"); len(missed) != 0 {
			t.Errorf("missed after Heal: %v", missed)
		}
		if text := b.Transcript("safe"); !strings.Contains(text, `< MSG a 1 4 "held"`) || !strings.Contains(text, "tls_required") {
			t.Errorf("the transcript lacks INFO or MSG:\n%s", text)
		}
	})
}

// Broker.TLS decides which client certificates are accepted.
func TestLoginByCertificate(t *testing.T) {
	t.Parallel()
	ca := pki.New(t)
	b := brokertest.Start(t, brokertest.Config{TLS: true, User: "boss", Password: "x", Broker: broker.Config{
		Users: []broker.User{{Name: "ann.example"}, {Name: "boss", Proof: broker.Password("x")}},
		TLS:   &broker.TLS{MapUsers: true, Config: &tls.Config{ClientAuth: tls.RequireAndVerifyClientCert, ClientCAs: ca.Pool(), MinVersion: tls.VersionTLS12}},
	}})
	roots := x509.NewCertPool()
	roots.AddCert(b.CA())
	for name, welcome := range map[string]bool{"ann.example": true, "joe.example": false} {
		mine := ca.Issue(name)
		nc, err := natsclient.Connect(b.URL(), nats.Secure(&tls.Config{RootCAs: roots, Certificates: []tls.Certificate{mine}, MinVersion: tls.VersionTLS12}))
		if (err == nil) != welcome {
			t.Errorf("%s: %v", name, err)
		}
		if err == nil {
			nc.Close()
		}
	}
	b.Publish(t, "a", nil)
}

// A crash also affects clients during the TLS handshake.
func TestCrashDuringAHandshake(t *testing.T) {
	t.Parallel()
	b := brokertest.Start(t, brokertest.Config{TLS: true})
	c := dialRaw(t, b)
	c.wantPrefix("INFO {")
	b.Crash(t)
	c.wantSilence()
	b.Restart(t)
	c.wantReset()
}

// A client cannot decrypt a part of a TLS record. Missed must name exactly the messages that it did not get.
func TestCutAtOfTLS(t *testing.T) {
	secured(t, brokertest.Config{TLS: true}, func(t *testing.T, b *brokertest.Broker) {
		roots := x509.NewCertPool()
		roots.AddCert(b.CA())
		closed := make(chan struct{})
		nc, err := natsclient.Connect(b.URL(), nats.Secure(&tls.Config{RootCAs: roots, MinVersion: tls.VersionTLS12}), nats.Name("safe"),
			nats.NoReconnect(), nats.ClosedHandler(func(*nats.Conn) { close(closed) }))
		if err != nil {
			t.Fatal(err)
		}
		defer nc.Close()
		received := make(chan *nats.Msg, 3)
		if _, err := nc.ChanSubscribe("a", received); err != nil {
			t.Fatal(err)
		}
		b.AwaitSubscribers(t, "a", 1)
		b.Client("safe").CutAt(t, 9500) // near the end of the second message
		for _, letter := range []string{"x", "y", "z"} {
			b.Publish(t, "a", []byte(strings.Repeat(letter, 5000)))
		}
		<-closed
		if missed := b.Missed("a"); len(received) != 1 || !slices.Equal(missed, []int{2, 3}) {
			t.Errorf("received %d messages, missed %v; want 1 and [2 3]", len(received), missed)
		}
	})
}
