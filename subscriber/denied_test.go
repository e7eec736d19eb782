package subscriber_test

import (
	"context"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"vigil/broker"
	"vigil/broker/jetstream"
	"vigil/internal/testenv"
	"vigil/internal/testkit/memnet"
	"vigil/publisher"
	"vigil/subscriber"
)

func TestRestoredPermissionNeedsNoRestart(t *testing.T) {
	for name, option := range map[string]subscriber.Option{"plain": {}, "Queue": subscriber.Queue("q"), "Durable": asDurable} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) { restorePermission(t, option) })
		})
	}
}

func restorePermission(t *testing.T, option subscriber.Option) {
	network := memnet.New()
	cfg := broker.Config{
		Listener:     testenv.MustGet[net.Listener](t)(network.Listen("broker:4222")),
		Participants: []broker.Participant{jetstream.New(jetstream.Config{Dir: t.TempDir()})},
	}
	denying := func(subjects ...string) broker.Config {
		cfg.Users = []broker.User{
			{Name: "pub", Proof: broker.Password("p")},
			{Name: "sub", Proof: broker.Password("p"), Permissions: &broker.Permissions{Subscribe: broker.Subjects{Deny: subjects}}},
		}
		return cfg
	}
	b := testenv.MustGet[*broker.Broker](t)(broker.Start(denying()))
	t.Cleanup(func() { _ = b.Shutdown(context.Background()) })
	admin := &streaming{pub: connectPublisher(t, "pub:p@broker", publisher.Config{Dial: network.DialContext})}
	admin.add(t, "S", map[string]any{"storage": "memory"}, "a")
	r := newCutReader(t, "sub:p@broker", network.DialContext)
	s := mustSubscribe(t, r.Subscriber, "a", option)
	testenv.Must(t, r.Flush(t.Context()))

	for round := 1; round <= 2; round++ {
		testenv.Must(t, b.Reload(denying("a", "_INBOX.>")))
		time.Sleep(time.Second)
		if r.Flush(t.Context()) == nil {
			t.Error("Flush does not return the refusal")
		}
		time.Sleep(30 * time.Second)
		testenv.Must(t, r.Flush(t.Context()))
		testenv.Must(t, b.Reload(denying()))
		time.Sleep(30 * time.Second)
		if n := r.Report().Refusals; n != int64(4*round) || len(r.events.All(subscriber.EventServerError)) != round {
			t.Errorf("round %d: %d refusals, and the events\n%v", round, n, &r.events)
		}
		admin.fill(t, "a", 1, 1)
		take(t, s, 1)
	}
}
