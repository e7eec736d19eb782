//go:build slow

package conf

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nkeys"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv/natsclient"
)

func must[T any](value T, err error) T {
	if err != nil {
		panic(err)
	}
	return value
}

// jwtSetup is an operator with a system account, and a server for its configuration file.
type jwtSetup struct {
	t                *testing.T
	operator, system nkeys.KeyPair
	url              string
	results          []string
}

// Accounts from JWTs have the same streams and limits as in nats-server: if they are preloaded, pushed,
// changed or deleted, and after a restart.
func TestStreamsOfJWTAccounts(t *testing.T) {
	t.Parallel()
	ours, theirs := useJWTStreams(t, serveVigil), useJWTStreams(t, serveStock)
	if !slices.Equal(ours, theirs) {
		t.Errorf("nats-server:\n%s\n\nVigil:\n%s", strings.Join(theirs, "\n"), strings.Join(ours, "\n"))
	}
}

func useJWTStreams(t *testing.T, serve func(*testing.T, string) (url string, stop func())) []string {
	s := &jwtSetup{t: t, operator: must(nkeys.CreateOperator()), system: must(nkeys.CreateAccount())}
	preloaded, pushed, source := must(nkeys.CreateAccount()), must(nkeys.CreateAccount()), must(nkeys.CreateAccount())
	limits := func(l jwt.JetStreamLimits) func(*jwt.AccountClaims) {
		return func(c *jwt.AccountClaims) { c.Limits.JetStreamLimits = l }
	}
	tier := func(name string) func(*jwt.AccountClaims) {
		return func(c *jwt.AccountClaims) {
			c.Limits.JetStreamTieredLimits[name] = jwt.JetStreamLimits{DiskStorage: 1 << 20, Streams: 1, Consumer: -1}
		}
	}
	operator := jwt.NewOperatorClaims(must(s.operator.PublicKey()))
	operator.SystemAccount = must(s.system.PublicKey())
	preload := s.preload(s.system, func(*jwt.AccountClaims) {}) +
		s.preload(source, func(c *jwt.AccountClaims) { c.Exports.Add(&jwt.Export{Subject: "S", Type: jwt.Stream}) }) +
		s.preload(preloaded, func(c *jwt.AccountClaims) {
			c.Limits.JetStreamLimits = jwt.JetStreamLimits{DiskStorage: -1, Streams: -1, Consumer: -1}
			c.Imports.Add(&jwt.Import{Account: must(source.PublicKey()), Subject: "S", Type: jwt.Stream})
		})
	path := write(t, "nats.conf", fmt.Sprintf("operator: %s\njetstream {store_dir: %q}\nresolver {type: full, dir: %q, allow_delete: true}\nresolver_preload {\n%s}",
		must(operator.Encode(s.operator)), t.TempDir(), t.TempDir(), preload))
	var stop func()
	s.url, stop = serve(t, path)
	const create, createInMemory = `$JS.API.STREAM.CREATE.S {"name":"S"}`, `$JS.API.STREAM.CREATE.M {"name":"M","storage":"memory"}`
	const names, info = "$JS.API.STREAM.NAMES", "$JS.API.INFO"
	s.ask(s.connect(preloaded), info, create, createInMemory, "S")

	s.push(pushed, limits(jwt.JetStreamLimits{}))
	nc := s.connect(pushed)
	s.ask(nc, info)
	s.push(pushed, limits(jwt.JetStreamLimits{DiskStorage: 1 << 20, MemoryStorage: 1 << 20, Streams: 1, Consumer: 2, MaxAckPending: 7}))
	s.ask(nc, info, create, createInMemory, "S")
	s.push(pushed, limits(jwt.JetStreamLimits{DiskStorage: 1 << 20, MemoryStorage: 1 << 20, Streams: 2, Consumer: -1}))
	s.ask(nc, createInMemory, names)
	s.push(pushed, limits(jwt.JetStreamLimits{}))
	s.ask(nc, info, "S")
	s.push(pushed, tier("R1"))
	s.ask(nc, info, names, "S", `$JS.API.STREAM.CREATE.T {"name":"T"}`)

	replicated := must(nkeys.CreateAccount())
	s.push(replicated, tier("R3"))
	s.ask(s.connect(replicated), create)

	// After a restart, a stream stores imported messages before a user of its account logs in.
	stop()
	s.url, stop = serve(t, path)
	defer stop()
	publisher := s.connect(source)
	if err := publisher.Publish("S", nil); err != nil || publisher.FlushTimeout(testTimeout) != nil {
		t.Fatal("cannot publish", err)
	}
	s.ask(s.connect(preloaded), "S")
	s.ask(s.connect(pushed), "S")

	request := jwt.NewGenericClaims(operator.Subject)
	request.Data["accounts"] = []string{must(pushed.PublicKey()), must(preloaded.PublicKey())}
	s.ask(s.connect(s.system), "$SYS.REQ.CLAIMS.DELETE "+must(request.Encode(s.operator)))
	_, err := natsclient.Connect(s.url, s.user(preloaded))
	s.results = append(s.results, fmt.Sprint("a user of a deleted account is refused: ", err != nil))
	time.Sleep(time.Until(time.Unix(request.IssuedAt+1, 0))) // nats-server needs a JWT that is newer than the deletion
	s.push(pushed, limits(jwt.JetStreamLimits{DiskStorage: 1 << 20}))
	s.ask(s.connect(pushed), "S")
	return s.results
}

func (s *jwtSetup) account(key nkeys.KeyPair, change func(*jwt.AccountClaims)) string {
	claims := jwt.NewAccountClaims(must(key.PublicKey()))
	change(claims)
	return must(claims.Encode(s.operator))
}

func (s *jwtSetup) preload(key nkeys.KeyPair, change func(*jwt.AccountClaims)) string {
	return must(key.PublicKey()) + ": " + s.account(key, change) + "\n"
}

func (s *jwtSetup) push(key nkeys.KeyPair, change func(*jwt.AccountClaims)) {
	s.ask(s.connect(s.system), "$SYS.REQ.CLAIMS.UPDATE "+s.account(key, change))
}

func (s *jwtSetup) user(account nkeys.KeyPair) nats.Option {
	key := must(nkeys.CreateUser())
	text := must(jwt.NewUserClaims(must(key.PublicKey())).Encode(account))
	return nats.UserJWT(func() (string, error) { return text, nil }, key.Sign)
}

func (s *jwtSetup) connect(account nkeys.KeyPair) *nats.Conn {
	nc := must(natsclient.Connect(s.url, s.user(account), nats.NoReconnect(), nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})))
	s.t.Cleanup(nc.Close)
	return nc
}

// ask sends requests of the form "subject payload", and records the fields of the answers that both
// servers must agree on.
func (s *jwtSetup) ask(nc *nats.Conn, requests ...string) {
	for _, request := range requests {
		subject, payload, _ := strings.Cut(request, " ")
		var answer struct {
			Error, Seq, Streams, Limits any
			Tiers                       map[string]struct{ Streams, Limits any }
		}
		m, err := nc.Request(subject, []byte(payload), testTimeout)
		if err == nil {
			err = json.Unmarshal(m.Data, &answer)
		}
		if answer.Error != nil { // nats-server adds fields with zeros
			answer.Streams, answer.Limits = nil, nil
		}
		s.results = append(s.results, fmt.Sprint(subject, " ", answer, err))
	}
}

func serveVigil(t *testing.T, path string) (url string, stop func()) {
	f := must(Read(path))
	cfg := f.Broker
	cfg.Host, cfg.Port, cfg.AuthTimeout = "127.0.0.1", broker.RandomPort, testTimeout
	cfg.Participants = []broker.Participant{jetstream.NewFor(*f.JetStream, f.StreamAccounts)}
	b := must(broker.Start(cfg))
	stop = func() {
		if err := b.Shutdown(context.Background()); err != nil {
			t.Error(err)
		}
	}
	t.Cleanup(stop)
	return b.URL(), stop
}

func serveStock(t *testing.T, path string) (url string, stop func()) {
	srv, _ := runStock(t, path)
	return srv.ClientURL(), func() {
		srv.Shutdown()
		srv.WaitForShutdown()
	}
}
