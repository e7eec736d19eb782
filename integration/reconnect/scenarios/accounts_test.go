//go:build slow

package scenarios_test

import (
	"bufio"
	"context"
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"github.com/nats-io/jwt/v2"
	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nkeys"

	"vigil/auth"
	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/publisher"
	"vigil/subscriber"
)

// tenant is an account on a nats-server, with its own limits.
type tenant struct {
	options func(*server.Options)
	auth    auth.Method // the login of a user
}

// newTenant makes an account without limits, and then calls limit to set some.
func newTenant(t *testing.T, limit func(*jwt.OperatorLimits)) tenant {
	t.Helper()
	operator, account, user := key(t, nkeys.CreateOperator), key(t, nkeys.CreateAccount), key(t, nkeys.CreateUser)
	operatorClaims := jwt.NewOperatorClaims(public(t, operator))
	_, err := operatorClaims.Encode(operator)
	testenv.Must(t, err)
	accountClaims := jwt.NewAccountClaims(public(t, account))
	limit(&accountClaims.Limits)
	accountText, err := accountClaims.Encode(operator)
	testenv.Must(t, err)
	userText, err := jwt.NewUserClaims(public(t, user)).Encode(account)
	testenv.Must(t, err)
	seed, err := user.Seed()
	testenv.Must(t, err)
	creds, err := jwt.FormatUserConfig(userText, seed)
	testenv.Must(t, err)
	path := filepath.Join(t.TempDir(), "app.creds")
	testenv.Must(t, os.WriteFile(path, creds, 0o600))
	return tenant{auth: auth.Credentials(path), options: func(o *server.Options) {
		resolver := new(server.MemAccResolver)
		testenv.Must(t, resolver.Store(public(t, account), accountText))
		o.TrustedOperators, o.AccountResolver = []*jwt.OperatorClaims{operatorClaims}, resolver
	}}
}

func key(t *testing.T, create func() (nkeys.KeyPair, error)) nkeys.KeyPair {
	t.Helper()
	k, err := create()
	testenv.Must(t, err)
	return k
}

func public(t *testing.T, k nkeys.KeyPair) string {
	t.Helper()
	text, err := k.PublicKey()
	testenv.Must(t, err)
	return text
}

// An account has a maximum of connections. A client above it gets the broker's error, and is connected when another one
// leaves.
func TestTooManyConnections(t *testing.T) {
	t.Parallel()
	account := newTenant(t, func(l *jwt.OperatorLimits) { l.Conn = 1 })
	s := natsServer(t, local, account.options)
	first, _ := connectSubscriber(t, s.ClientURL(), subscriber.Config{Auth: account.auth})
	const words = "maximum account active connections exceeded"
	_, err := subscriber.Connect(withTimeout(t), s.ClientURL(), subscriber.Config{Auth: account.auth})
	if err == nil || !strings.Contains(err.Error(), words) {
		t.Errorf("Connect: %v, want the broker's text: %s", err, words)
	}
	second := new(eventlog.Log)
	late, err := subscriber.Connect(withTimeout(t), s.ClientURL(), subscriber.Config{Auth: account.auth, NoWait: true, OnEvent: second.Add})
	testenv.Must(t, err)
	defer late.Close()
	second.NextThat(t, words, func(e connection.Event) bool { return e.Err != nil && strings.Contains(e.Err.Error(), words) })
	testenv.Must(t, first.Close())
	second.Next(t, connection.EventConnected)
}

// An account has a maximum of subscriptions. The client reports those above it: in Flush, in an event, and again after
// a reconnect.
func TestTooManySubscriptions(t *testing.T) {
	t.Parallel()
	account := newTenant(t, func(l *jwt.OperatorLimits) { l.Subs = 1 })
	server := natsServer(t, local, account.options)
	way := new(gate)
	way.open()
	s, events := connectSubscriber(t, server.ClientURL(), subscriber.Config{Auth: account.auth, Dial: way.dial})
	for _, subject := range []string{"a", "b"} {
		_, err := s.Subscribe(subject)
		testenv.Must(t, err)
	}
	checkRefused(t, "Flush", s.Flush(withTimeout(t)), "")
	defer func() {
		way.shut()
		way.open()
		checkRefused(t, "Resumed", events.Next(t, connection.EventResumed).Err, "")
	}()
	const words = "maximum subscriptions exceeded"
	events.NextThat(t, words, func(e connection.Event) bool {
		text := strings.ToLower(e.String())
		return strings.Contains(text, words)
	})
}

// An account may have no subscriptions, so it cannot get replies. Requests must return an error. The test uses a
// simulated server, because nats-server would close the connections of such an account.
func TestRequestWithoutSubscriptions(t *testing.T) {
	t.Parallel()
	address, _ := answer(t, local, func(c net.Conn) {
		say := func(text string) { _, _ = io.WriteString(c, text+"\r\n") }
		say(`INFO {"server_id":"x","version":"2.15.2","proto":1,"headers":true,"max_payload":1048576}`)
		for lines := bufio.NewScanner(c); lines.Scan(); {
			switch verb, _, _ := strings.Cut(lines.Text(), " "); verb {
			case "PING":
				say("PONG")
			case "SUB":
				say("-ERR 'maximum subscriptions exceeded'")
			}
		}
	})
	p, _ := connectPublisher(t, "nats://"+address, publisher.Config{})
	for range 2 {
		_, err := p.Request(withTimeout(t), "echo", nil)
		checkRefused(t, "Request", err, "")
	}
}

// An account has a lower max_payload than its broker. The broker reports it only after the first PONG. Messages that
// are too large are reported, and all others arrive, also those that were queued before.
func TestAccountsMaxPayload(t *testing.T) {
	t.Parallel()
	for _, confirmed := range []bool{false, true} {
		for _, when := range []string{"connected", "before there is a connection", "while there is none"} {
			name := when
			if confirmed {
				name += ", confirmed"
			}
			t.Run(name, func(t *testing.T) {
				t.Parallel()
				payload(t, when, confirmed)
			})
		}
	}
}

func payload(t *testing.T, when string, confirmed bool) {
	const most, messages = 1000, 200
	account := newTenant(t, func(l *jwt.OperatorLimits) { l.Payload = most })
	server := natsServer(t, local, account.options)
	l, _ := connectSubscriber(t, server.ClientURL(), subscriber.Config{Auth: account.auth})
	got := make(chan int, messages)
	_, err := l.SubscribeFunc("n", func(m *subscriber.Msg) { got <- len(m.Data) })
	testenv.Must(t, err)
	testenv.Must(t, l.Flush(withTimeout(t)))

	way := new(gate)
	p, events := connectPublisher(t, server.ClientURL(), publisher.Config{Auth: account.auth, Confirmed: confirmed, NoWait: true, Dial: way.dial})
	if when != "before there is a connection" {
		way.open()
		events.Next(t, connection.EventConnected)
		testenv.Must(t, p.Flush(withTimeout(t)))
	}
	if when == "while there is none" {
		way.shut()
		events.Next(t, connection.EventLost)
	}
	var fit []int
	tooLarge := 0
	for i := range messages {
		size := i
		if i%10 == 5 {
			size = most + i
		}
		err := p.Publish(withTimeout(t), "n", make([]byte, size))
		if size <= most {
			fit = append(fit, size)
			testenv.Must(t, err)
		} else if _, told := errors.AsType[*connection.PayloadError](err); !told {
			testenv.Must(t, err)
			tooLarge++
		}
	}
	way.open()
	over := time.After(patience)
	for _, size := range fit {
		select {
		case n := <-got:
			for confirmed && n < size { // with Confirmed, a message may arrive twice
				n = <-got
			}
			if n != size {
				t.Fatalf("%d bytes arrived, want %d:\n%s", n, size, events)
			}
		case <-over:
			t.Fatalf("the message of %d bytes does not arrive:\n%s", size, events)
		}
	}
	dropped := 0
	for dropped < tooLarge {
		e := events.Next(t, connection.EventDropped)
		dropped += int(e.Dropped.Messages)
		if _, told := errors.AsType[*connection.PayloadError](e.Err); !told {
			t.Errorf("dropped: %v", e.Err)
		}
	}
}

// gate is the only network connection from a client to its broker.
type gate struct {
	mu    sync.Mutex
	free  bool       // guarded by mu
	conns []net.Conn // guarded by mu
}

// dial is for Config.Dial.
func (g *gate) dial(ctx context.Context, network, address string) (net.Conn, error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if !g.free {
		return nil, syscall.ECONNREFUSED
	}
	c, err := new(net.Dialer).DialContext(ctx, network, address)
	if err == nil {
		g.conns = append(g.conns, c)
	}
	return c, err
}

func (g *gate) open() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.free = true
}

// shut also closes all connections.
func (g *gate) shut() {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.free = false
	for _, c := range g.conns {
		c.Close()
	}
}
