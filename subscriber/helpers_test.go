package subscriber_test

import (
	"cmp"
	"context"
	"net"
	"strconv"
	"strings"
	"testing"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker"
	"vigil/heartbeat"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

func portOf(s *server.Server) int { return s.Addr().(*net.TCPAddr).Port }

func urlOf(s *server.Server) string { return "nats://127.0.0.1:" + strconv.Itoa(portOf(s)) }

// within returns a context with a timeout, so that a test does not hang.
func within(t testing.TB) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), testenv.Patience)
	t.Cleanup(cancel)
	return ctx
}

// running is a broker that a test can stop and start again at its address.
type running struct {
	url   string
	stop  func()
	again func()
}

// brokers runs a test with Vigil's broker and with nats-server.
func brokers(t *testing.T, test func(t *testing.T, b running)) {
	t.Run("vigil", func(t *testing.T) {
		t.Parallel()
		var b *broker.Broker
		start := func(port int) {
			var err error
			if b, err = broker.Start(broker.Config{Port: port}); err != nil {
				t.Fatal(err)
			}
		}
		stop := func() {
			if err := b.Shutdown(within(t)); err != nil {
				t.Errorf("broker: shutdown: %v", err)
			}
		}
		start(testenv.Port(t))
		t.Cleanup(func() { stop() })
		_, text, _ := strings.Cut(strings.TrimPrefix(b.URL(), "nats://"), ":")
		port, err := strconv.Atoi(text)
		if err != nil {
			t.Fatal(err)
		}
		test(t, running{b.URL(), stop, func() { start(port) }})
	})
	t.Run("nats-server", func(t *testing.T) {
		t.Parallel()
		s := natsserver.Start(t, server.Options{})
		port := portOf(s)
		test(t, running{urlOf(s), func() { natsserver.Stop(s) }, func() { natsserver.Start(t, server.Options{Port: port}) }})
	})
}

// connect connects a subscriber. Its heartbeat and its timeout for connecting are long unless cfg sets them, because
// a slow machine could look like a dead broker.
func connect(t testing.TB, url string, cfg subscriber.Config) *subscriber.Subscriber {
	t.Helper()
	if cfg.Heartbeat == nil {
		cfg.Heartbeat = heartbeat.Relaxed()
	}
	cfg.AttemptTimeout = cmp.Or(cfg.AttemptTimeout, testenv.Patience)
	sub, err := subscriber.Connect(within(t), url, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { sub.Close() })
	return sub
}

// connectPublisher connects a publisher with a long heartbeat and a long timeout for connecting.
func connectPublisher(t testing.TB, url string, cfg publisher.Config) *publisher.Publisher {
	t.Helper()
	cfg.Heartbeat, cfg.AttemptTimeout = heartbeat.Relaxed(), testenv.Patience
	pub, err := publisher.Connect(within(t), url, cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { pub.Close() })
	return pub
}

// take returns the next n messages.
func take(t testing.TB, s *subscriber.Subscription, n int) []*subscriber.Msg {
	t.Helper()
	var got []*subscriber.Msg
	for m, err := range s.Messages(within(t)) {
		if err != nil {
			t.Fatalf("after %d of %d messages: %v", len(got), n, err)
		}
		if got = append(got, m); len(got) == n {
			break
		}
	}
	return got
}
