//go:build slow

package scenarios_test

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/connection"
	"vigil/internal/testenv"
	"vigil/internal/testenv/eventlog"
	"vigil/internal/testkit/pki"
	"vigil/publisher"
	"vigil/subscriber"
)

// When the context of Connect ends, the error matches its cause, whatever the servers do.
func TestConnectIsEndedByItsContext(t *testing.T) {
	t.Parallel()
	servers := map[string]func(t *testing.T) string{
		"wrong certificate": func(t *testing.T) string {
			return natsServer(t, local, func(o *server.Options) {
				o.TLS, o.TLSConfig = true, pki.New(t).Server("127.0.0.1")
			}).ClientURL()
		},
		"wrong login": func(t *testing.T) string {
			return natsServer(t, local, func(o *server.Options) { o.Username, o.Password = "app", "pw" }).ClientURL()
		},
		"no such name": func(t *testing.T) string { return "nats://" + label(t) + domain },
		"the DNS server does not answer": func(t *testing.T) string {
			name := label(t) + domain
			names.hold(t, name)
			return "nats://" + name
		},
		"a Dial that returns its own error": func(t *testing.T) string { return testenv.RefusingURL(t) },
	}
	for fault, make := range faultyHosts {
		servers[fault] = func(t *testing.T) string {
			where := netip.AddrPortFrom(address(t), freePort(t))
			make(t, where)
			return "nats://" + where.String()
		}
	}
	for fault, start := range servers {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			url := start(t)
			for _, keepTrying := range []bool{true, false} {
				for _, urls := range []string{url, url + "," + testenv.RefusingURL(t)} {
					for _, want := range []error{context.DeadlineExceeded, context.Canceled} {
						ctx, cancel := endingBy(t, want)
						cfg := subscriber.Config{KeepTrying: keepTrying}
						if fault == "a Dial that returns its own error" {
							cfg.Dial = func(ctx context.Context, _, _ string) (net.Conn, error) {
								<-ctx.Done()
								return nil, errors.New("no way")
							}
						}
						_, err := subscriber.Connect(ctx, urls, cfg)
						cancel()
						switch {
						case err == nil:
							t.Error("connected")
						case keepTrying && !errors.Is(err, want):
							t.Errorf("%s: want %v, got %v", urls, want, err)
						}
					}
				}
			}
		})
	}
}

// endingBy returns a context that soon ends with this error. It may end at any step of Connect: the result must be the same.
func endingBy(t *testing.T, err error) (context.Context, context.CancelFunc) {
	if err == context.DeadlineExceeded {
		return context.WithTimeout(t.Context(), 150*time.Millisecond)
	}
	ctx, end := context.WithCancelCause(t.Context()) // as signal.NotifyContext does
	time.AfterFunc(50*time.Millisecond, func() { end(errors.New("interrupt signal received")) })
	return ctx, func() { end(nil) }
}

// A program starts before its broker, and subscribes and publishes. When the broker has started, all messages arrive.
func TestNoWait(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, start starter) {
		const messages = 100
		where := netip.AddrPortFrom(address(t), freePort(t))
		url := "nats://" + where.String()
		s, heard := connectSubscriber(t, url, subscriber.Config{NoWait: true})
		got := make(chan string, messages)
		_, err := s.SubscribeFunc("n", func(m *subscriber.Msg) { got <- string(m.Data) })
		testenv.Must(t, err)
		if now := s.Status(); now.State != connection.StateConnecting || now.Server != "" && now.Server != url {
			t.Errorf("%v at %q before there is a broker", now.State, now.Server)
		}
		// The messages are sent only when the subscriber is connected.
		way := new(gate)
		p, told := connectPublisher(t, url, publisher.Config{NoWait: true, Dial: way.dial})
		for i := range messages {
			testenv.Must(t, p.Publish(withTimeout(t), "n", fmt.Append(nil, i)))
		}
		if queued := p.Status().Queued.Messages; queued != messages {
			t.Errorf("%d messages are queued, want %d", queued, messages)
		}
		for _, events := range []*eventlog.Log{heard, told} {
			events.Next(t, connection.EventRetrying)
		}
		start(t, where)
		heard.Next(t, connection.EventConnected)
		testenv.Must(t, s.Flush(withTimeout(t)))
		way.open()
		for i := range messages {
			select {
			case text := <-got:
				if text != fmt.Sprint(i) {
					t.Fatalf("%s arrived, want %d", text, i)
				}
			case <-time.After(patience):
				t.Fatalf("%d does not arrive:\n%s", i, told)
			}
		}
		for _, events := range []*eventlog.Log{heard, told} {
			if n := len(events.All(connection.EventLost)) + len(events.All(connection.EventResumed)); n > 0 {
				t.Errorf("%d events of a loss:\n%s", n, events)
			}
		}
		if now := s.Status(); now.State != connection.StateConnected || s.Stats().Connection.Losses > 0 {
			t.Errorf("%v, %d losses", now.State, s.Stats().Connection.Losses)
		}
	})
}

// Close and Drain close a client that never had a connection, and return the number of messages that are left.
func TestCloseBeforeThereIsABroker(t *testing.T) {
	t.Parallel()
	for fault, make := range faultyHosts {
		t.Run(fault, func(t *testing.T) {
			t.Parallel()
			where := netip.AddrPortFrom(address(t), freePort(t))
			make(t, where)
			url := "nats://" + where.String()
			s, heard := connectSubscriber(t, url, subscriber.Config{NoWait: true})
			sub, err := s.Subscribe("n")
			testenv.Must(t, err)
			heard.Next(t, connection.EventRetrying)
			testenv.Must(t, sub.Drain(withTimeout(t)))
			testenv.Must(t, s.Drain(withTimeout(t)))
			heard.Next(t, connection.EventClosed)

			p, told := connectPublisher(t, url, publisher.Config{NoWait: true})
			testenv.Must(t, p.Publish(withTimeout(t), "n", nil))
			if left, ok := errors.AsType[*connection.UnsentError](p.Close()); !ok || left.Queued.Messages != 1 {
				t.Errorf("Close returned %v", left)
			}
			told.Next(t, connection.EventClosed)
			if err := p.Publish(withTimeout(t), "n", nil); !errors.Is(err, connection.ErrClosed) {
				t.Errorf("publish: %v", err)
			}
		})
	}
}

func TestNoWaitBeginsWithConnected(t *testing.T) {
	t.Parallel()
	each(t, func(t *testing.T, start starter) {
		where := netip.AddrPortFrom(address(t), freePort(t))
		start(t, where)
		kinds := make(chan connection.EventKind, 100)
		cfg := subscriber.Config{NoWait: true, AttemptTimeout: time.Minute, OnEvent: func(e subscriber.Event) { kinds <- e.Kind }}
		s, err := subscriber.Connect(t.Context(), "nats://"+where.String(), cfg)
		testenv.Must(t, err)
		defer s.Close()
		if first := <-kinds; first != connection.EventConnected {
			t.Errorf("the first event is %v", first)
		}
	})
}
