package brokertest_test

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/nats-io/nats.go"

	"vigil/broker/brokertest"
	"vigil/internal/testenv"
	"vigil/publisher"
	"vigil/subscriber"
)

// app starts a program under test, which subscribes to orders.> and sends the messages to got.
type app func(t *testing.T, b *brokertest.Broker) (got <-chan string, stop func())

// natsApp returns an app that uses nats.go. It connects in memory, so it also works in virtual time.
func natsApp(options ...nats.Option) app {
	return func(t *testing.T, b *brokertest.Broker) (<-chan string, func()) {
		nc, err := nats.Connect("", append(options, nats.InProcessServer(b))...)
		if err != nil {
			t.Fatal(err)
		}
		got := make(chan string, 16)
		if _, err := nc.Subscribe("orders.>", func(m *nats.Msg) { got <- string(m.Data) }); err != nil {
			t.Fatal(err)
		}
		return got, nc.Close
	}
}

// vigilApp is an app with Vigil's subscriber, and a publisher.
func vigilApp(t *testing.T, b *brokertest.Broker) (<-chan string, func()) {
	sub, err := subscriber.Connect(context.Background(), b.URL(), subscriber.Config{Dial: b.Dial})
	if err != nil {
		t.Fatal(err)
	}
	pub, err := publisher.Connect(context.Background(), b.URL(), publisher.Config{Dial: b.Dial})
	if err != nil {
		t.Fatal(err)
	}
	got := make(chan string, 16)
	if _, err := sub.SubscribeFunc("orders.>", func(m *subscriber.Msg) { got <- string(m.Data) }); err != nil {
		t.Fatal(err)
	}
	return got, func() { sub.Close(); pub.Close() }
}

// both combines two apps in one program.
func both(a, b app) app {
	return func(t *testing.T, broker *brokertest.Broker) (<-chan string, func()) {
		_, stopA := a(t, broker)
		got, stopB := b(t, broker)
		return got, func() { stopA(); stopB() }
	}
}

// These are the recipes of docs/testing.md for silent faults. They must pass for a client with short
// timeouts. They must fail if one client does not notice the fault, even if another one does.
func TestRecipes(t *testing.T) {
	testenv.NeedAll(t)
	sane := natsApp(nats.PingInterval(time.Second), nats.MaxPingsOutstanding(2), nats.MaxReconnects(-1))
	deaf := natsApp()
	within := brokertest.Within(5 * time.Second)
	for recipe, silent := range map[string]struct {
		make, end func(b *brokertest.Broker, t testing.TB)
	}{
		"crash":             {func(b *brokertest.Broker, t testing.TB) { b.Crash(t) }, func(b *brokertest.Broker, t testing.TB) { b.Restart(t) }},
		"freeze":            {func(b *brokertest.Broker, t testing.TB) { b.Freeze(t) }, func(b *brokertest.Broker, t testing.TB) { b.Thaw(t) }},
		"black hole":        {func(b *brokertest.Broker, t testing.TB) { b.BlackHole(t, brokertest.Both) }, func(b *brokertest.Broker, t testing.TB) { b.Heal(t) }},
		"half a black hole": {func(b *brokertest.Broker, t testing.TB) { b.BlackHole(t, brokertest.FromBroker) }, func(b *brokertest.Broker, t testing.TB) { b.Heal(t) }},
	} {
		for name, client := range map[string]struct {
			start  app
			passes bool
		}{
			"nats.go":                      {sane, true},
			"vigil":                        {vigilApp, true},
			"nats.go's defaults":           {deaf, false},
			"vigil and nats.go's defaults": {both(vigilApp, deaf), false},
		} {
			t.Run(recipe+"/"+name, func(t *testing.T) {
				synctest.Test(t, func(t *testing.T) {
					b := brokertest.Start(t)
					got, stop := client.start(t, b)
					defer stop()
					b.AwaitSubscribers(t, "orders.>", 1)
					r := &recorder{TB: t}
					r.run(func(t testing.TB) {
						silent.make(b, t)
						b.AwaitStale(t, within)
						silent.end(b, t)
						b.AwaitReconnect(t, within)
						b.Publish(t, "orders.1", []byte("again"))
						if text := <-got; text != "again" {
							t.Errorf("got %q", text)
						}
					})
					if r.failed == client.passes {
						t.Errorf("failed: %t\n%s", r.failed, r.text.String())
					}
				})
			})
		}
	}
}
