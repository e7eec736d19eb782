package subscriber_test

import (
	"errors"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats-server/v2/server"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/internal/testenv/natsserver"
	"vigil/publisher"
	"vigil/subscriber"
)

func from(t testing.TB, sub *subscriber.Subscriber) *publisher.Publisher {
	t.Helper()
	pub, err := publisher.From(sub)
	if err != nil {
		t.Fatal(err)
	}
	return pub
}

// shared runs a test in virtual time, with a subscriber and a publisher on one connection.
func shared(t *testing.T, test func(*testing.T, *brokertest.Broker, *subscriber.Subscriber, *publisher.Publisher)) {
	synctest.Test(t, func(t *testing.T) {
		b := brokertest.Start(t)
		sub, err := subscriber.Connect(t.Context(), "broker", subscriber.Config{Dial: b.Dial})
		if err != nil {
			t.Fatal(err)
		}
		defer sub.Close()
		test(t, b, sub, from(t, sub))
	})
}

func handle(t testing.TB, sub *subscriber.Subscriber, subject string, handler func(*subscriber.Msg), opts ...subscriber.Option) {
	t.Helper()
	if _, err := sub.SubscribeFunc(subject, handler, opts...); err != nil {
		t.Fatal(err)
	}
}

// A request is forwarded with its header and reply subject, before and after a lost connection.
func TestSharedForwards(t *testing.T) {
	shared(t, func(t *testing.T, b *brokertest.Broker, sub *subscriber.Subscriber, pub *publisher.Publisher) {
		ctx := within(t)
		handle(t, sub, "front", func(m *subscriber.Msg) {
			m.Subject = "back"
			if err := pub.PublishMsg(ctx, m.Message()); err != nil {
				t.Error(err)
			}
		})
		handle(t, sub, "back", func(m *subscriber.Msg) {
			if err := m.Respond(ctx, append(m.Data, m.Header.Get("Fruit")...)); err != nil {
				t.Error(err)
			}
		})
		request := func() {
			reply, err := pub.RequestMsg(ctx, &publisher.Msg{Subject: "front", Header: publisher.Header{"Fruit": {"apples"}}, Data: []byte("3 ")})
			if err != nil || string(reply.Data) != "3 apples" {
				t.Fatalf("%v, %v", reply, err)
			}
		}
		request()
		events := pub.Events(ctx)
		b.Crash(t)
		b.AwaitStale(t)
		b.Restart(t)
		for e := range events {
			if e.Kind == publisher.EventResumed {
				break
			}
		}
		request()
		if n := pub.Stats().Connections; n != 2 {
			t.Errorf("%d connections, want 2", n)
		}
	})
}

// A handler with a full queue gets the reply to its request.
func TestSharedRepliesPassAFullQueue(t *testing.T) {
	shared(t, func(t *testing.T, _ *brokertest.Broker, sub *subscriber.Subscriber, pub *publisher.Publisher) {
		ctx := within(t)
		handle(t, sub, "price", func(m *subscriber.Msg) { _ = m.Respond(ctx, nil) })
		took := make(chan time.Duration, 100)
		handle(t, sub, "orders", func(*subscriber.Msg) {
			began := time.Now()
			if _, err := pub.Request(ctx, "price", nil); err != nil {
				t.Error(err)
			}
			took <- time.Since(began)
		}, subscriber.MaxPending(2, 0))
		for range cap(took) {
			if err := pub.Publish(ctx, "orders", nil); err != nil {
				t.Fatal(err)
			}
		}
		if d := <-took; d > 200*time.Millisecond {
			t.Errorf("the reply took %v", d)
		}
		time.Sleep(time.Second) // until the other handlers have their replies
	})
}

// Drain of the publisher handles the received messages, and sends what their handlers publish.
func TestSharedDrain(t *testing.T) {
	shared(t, func(t *testing.T, b *brokertest.Broker, sub *subscriber.Subscriber, pub *publisher.Publisher) {
		ctx := within(t)
		bills, err := connect(t, "broker", subscriber.Config{Dial: b.Dial}).Subscribe("bills")
		if err != nil {
			t.Fatal(err)
		}
		handle(t, sub, "orders", func(m *subscriber.Msg) {
			time.Sleep(time.Second)
			if err := pub.Publish(ctx, "bills", m.Data); err != nil {
				t.Error(err)
			}
		})
		b.AwaitSubscribers(t, "bills", 1)
		for n := range 3 {
			if err := pub.PublishSync(ctx, "orders", []byte(strconv.Itoa(n))); err != nil {
				t.Fatal(err)
			}
		}
		if err := pub.Drain(ctx); err != nil {
			t.Error(err)
		}
		expect(t, bills, 0, 3)
		testenv.Await(t, "the end of the subscriber", sub.Done())
		if err := pub.Publish(ctx, "bills", nil); !errors.Is(err, publisher.ErrClosed) {
			t.Errorf("publish after Drain: %v", err)
		}
	})
}

// Close waits for confirmations, and counts the messages that are left.
func TestSharedClose(t *testing.T) {
	for latency, left := range map[time.Duration]bool{200 * time.Millisecond: false, time.Minute: true} {
		shared(t, func(t *testing.T, b *brokertest.Broker, sub *subscriber.Subscriber, pub *publisher.Publisher) {
			b.Latency(t, latency)
			if err := pub.Publish(t.Context(), "orders", nil); err != nil {
				t.Fatal(err)
			}
			err := sub.Close()
			if _, unsent := errors.AsType[*publisher.UnsentError](err); unsent != left || !left && err != nil {
				t.Errorf("latency %v: %v", latency, err)
			}
			if err := pub.Close(); err != nil {
				t.Errorf("second close: %v", err)
			}
		})
	}
}

func TestSharedRefuses(t *testing.T) {
	shared(t, func(t *testing.T, b *brokertest.Broker, sub *subscriber.Subscriber, _ *publisher.Publisher) {
		if _, err := publisher.From(sub); err == nil {
			t.Error("a second publisher was accepted")
		}
		if _, err := sub.Subscribe("orders", subscriber.Block(time.Second)); !errors.Is(err, subscriber.ErrBadOption) {
			t.Errorf("Block after From: %v", err)
		}
		blocking := connect(t, "broker", subscriber.Config{Dial: b.Dial})
		handle(t, blocking, "orders", func(*subscriber.Msg) {}, subscriber.Block(time.Second))
		if _, err := publisher.From(blocking); !errors.Is(err, subscriber.ErrBadOption) {
			t.Errorf("From after Block: %v", err)
		}
		blocking.Close()
		if _, err := publisher.From(blocking); !errors.Is(err, publisher.ErrClosed) {
			t.Errorf("From after Close: %v", err)
		}
	})
}

// The publisher gets the refusals of the connection, and uses the subscriber's InboxPrefix.
func TestSharedPermissions(t *testing.T) {
	t.Parallel()
	s := natsserver.Start(t, server.Options{NoAuthUser: "joe", Users: []*server.User{{Username: "joe", Permissions: &server.Permissions{
		Publish: &server.SubjectPermission{Deny: []string{"secret"}}, Subscribe: &server.SubjectPermission{Allow: []string{"joe.>"}},
	}}}})
	pub := from(t, connect(t, urlOf(s), subscriber.Config{InboxPrefix: "joe"}))
	if _, err := pub.Request(within(t), "public", nil); !errors.Is(err, publisher.ErrNoResponders) {
		t.Errorf("an allowed subject: %v", err)
	}
	_, err := pub.Request(within(t), "secret", nil)
	if refused, ok := errors.AsType[*publisher.PermissionError](err); !ok || refused.Subject != "secret" {
		t.Errorf("a denied subject: %v", err)
	}
}

func TestForwardingAllocatesNothing(t *testing.T) {
	testenv.NeedAll(t)
	pub := from(t, connect(t, urlOf(natsserver.Start(t, server.Options{})), subscriber.Config{}))
	ctx, m := within(t), &subscriber.Msg{Subject: "orders", Data: []byte("3 apples")}
	n := testing.AllocsPerRun(1000, func() {
		if err := pub.PublishMsg(ctx, m.Message()); err != nil {
			t.Fatal(err)
		}
	})
	if n > 0 {
		t.Errorf("%v allocations for a message", n)
	}
}
