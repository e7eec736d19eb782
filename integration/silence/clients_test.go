package silence_test

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"testing"

	"github.com/nats-io/nats.go"

	"vigil/connection"
	"vigil/guard"
	"vigil/internal/proxy"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// client is a column of the table.
type client struct {
	name    string
	connect func(*testing.T, settings) session
}

var (
	plain   = &client{"nats.go", connectPlain}
	own     = &client{"vigil", connectOwn}
	guarded = &client{"guard", connectGuarded}
	proxied = &client{"proxy", connectProxied}

	vigilsClients = []*client{own, guarded, proxied}
)

// settings has all that a program passes to its client. The rest are defaults.
type settings struct {
	urls    string
	tls     *tls.Config // nil without TLS
	network *memory     // nil for the kernel's
	onEvent func(connection.Event)

	subject string
	handle  func(data []byte, reply func() error) // nil for a program without a subscription
}

// session has the calls of a connected program.
type session struct {
	publish   func(subject string, data []byte) error
	request   func(ctx context.Context, subject string, data []byte) error
	subscribe func(subject string) error // drops the messages; only for a program that has a subscription
	drain     func() error               // only for nats.go
	close     func() error
	release   func() // ends all that connect has started
}

// keepConnecting repeats the first connect: a busy machine can miss a client's default timeout.
func keepConnecting[C any](t *testing.T, connect func() (C, error)) (c C) {
	var err error
	if !testenv.Poll(func() bool { c, err = connect(); return err == nil }) {
		t.Fatal(err)
	}
	return c
}

func connectPlain(t *testing.T, s settings) session { return connectNATSGo(t, s) }

func connectGuarded(t *testing.T, s settings) session {
	return connectNATSGo(t, s, guard.Option(guard.Config{OnEvent: s.onEvent}))
}

func connectNATSGo(t *testing.T, s settings, last ...nats.Option) session {
	options := []nats.Option{nats.ErrorHandler(func(*nats.Conn, *nats.Subscription, error) {})} // the default one prints
	if s.network != nil {
		options = append(options, nats.SetCustomDialer(s.network))
	}
	if s.tls != nil {
		options = append(options, nats.Secure(s.tls))
	}
	nc := keepConnecting(t, func() (*nats.Conn, error) { return nats.Connect(s.urls, append(options, last...)...) })
	if s.handle != nil {
		_, err := nc.Subscribe(s.subject, func(m *nats.Msg) { s.handle(m.Data, func() error { return m.Respond(m.Data) }) })
		testenv.Must(t, err)
		testenv.Must(t, nc.FlushTimeout(testenv.Patience))
	}
	return session{
		publish: nc.Publish,
		request: func(ctx context.Context, subject string, data []byte) error {
			_, err := nc.RequestWithContext(ctx, subject, data)
			return err
		},
		subscribe: func(subject string) error {
			_, err := nc.Subscribe(subject, func(*nats.Msg) {})
			return err
		},
		drain:   nc.Drain,
		close:   func() error { nc.Close(); return nil },
		release: nc.Close,
	}
}

// connectProxied gives a program with plain nats.go a proxy of its own. The events are those of the proxy.
func connectProxied(t *testing.T, s settings) session {
	cfg := proxy.Config{Servers: s.urls, Listen: "127.0.0.1:0", TLS: s.tls}
	cfg.OnEvent = func(e proxy.Event) {
		if e.Note == "" {
			s.onEvent(e.Event)
		}
	}
	if s.network != nil {
		cfg.Network = s.network
	}
	p := testenv.MustGet[*proxy.Proxy](t)(proxy.Listen(cfg))
	ctx, stop := context.WithCancel(context.Background())
	var serving sync.WaitGroup
	serving.Go(func() { _ = p.Serve(ctx) }) // its error repeats the losses that the cell has counted
	behind := s
	behind.urls, behind.tls = p.Addr().String(), nil
	program := connectPlain(t, behind)
	program.release = func() {
		_ = program.close()
		stop()
		serving.Wait()
	}
	return program
}

// connectOwn uses a subscriber if the program subscribes, and otherwise a publisher.
func connectOwn(t *testing.T, s settings) session {
	ctx := t.Context()
	var dial func(ctx context.Context, network, address string) (net.Conn, error)
	if s.network != nil {
		dial = s.network.DialContext
	}
	var sub *subscriber.Subscriber
	var pub *publisher.Publisher
	var closeConnection func() error
	if s.handle == nil {
		cfg := publisher.Config{TLS: s.tls, Dial: dial, OnEvent: s.onEvent}
		pub = keepConnecting(t, func() (*publisher.Publisher, error) { return publisher.Connect(ctx, s.urls, cfg) })
		closeConnection = pub.Close
	} else {
		cfg := subscriber.Config{TLS: s.tls, Dial: dial, OnEvent: s.onEvent}
		sub = keepConnecting(t, func() (*subscriber.Subscriber, error) { return subscriber.Connect(ctx, s.urls, cfg) })
		closeConnection = sub.Close
		_, err := sub.SubscribeFunc(s.subject, func(m *subscriber.Msg) { s.handle(m.Data, func() error { return m.Respond(ctx, m.Data) }) })
		testenv.Must(t, err)
		testenv.Eventually(t, "the subscription", func() bool { return sub.Flush(ctx) == nil }) // fails during a false alarm
		pub = testenv.MustGet[*publisher.Publisher](t)(publisher.From(sub))
	}
	return session{
		publish: func(subject string, data []byte) error { return pub.Publish(ctx, subject, data) },
		request: func(ctx context.Context, subject string, data []byte) error {
			_, err := pub.Request(ctx, subject, data)
			return err
		},
		subscribe: func(subject string) error {
			_, err := sub.SubscribeFunc(subject, func(*subscriber.Msg) {})
			return err
		},
		close:   closeConnection,
		release: func() { _ = closeConnection() },
	}
}
